/** Boots this machine's systemd as PID 1, with its own root, PID and network namespaces and cgroup. */

import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { vi } from 'vitest';
import { COMPILER, installToolchain } from '../../../deploy/release/toolchain.ts';
import { CACHE } from '../../counterparts/support.ts';
import {
  done,
  ENTER_ROOT,
  MOUNT_ROOT,
  makeDirectory,
  makeRoot,
  PATH,
  put,
  type Started,
  start,
  UNSHARE,
} from './own-root.ts';

/** The only units present, so that no host unit sets the clock, loads a module or changes a kernel setting. */
const UNITS = {
  'default.target': '[Unit]\nWants=systemd-journald.service multi-user.target\n',
  ...Object.fromEntries(
    ['sysinit', 'basic', 'sockets', 'multi-user', 'shutdown'].map((name) => [
      `${name}.target`,
      '[Unit]\nDefaultDependencies=no\n',
    ]),
  ),
};
const JOURNAL = ['systemd-journald.service', 'systemd-journald.socket', 'systemd-journald-dev-log.socket'];

/** `$group` is a control group below this process's own, in the unified hierarchy. */
export const OWN_GROUP = `
mount -t cgroup2 cgroup2 "$root/sys"
group="$root/sys$(sed -n 's/^0:://p' /proc/self/cgroup)/$name"
`;

export async function removeGroup(env: NodeJS.ProcessEnv): Promise<void> {
  const script = `${OWN_GROUP}\n[ ! -e "$group" ] || find "$group" -type d -delete`;
  await done(['unshare', '--mount', 'sh', '-euc', script], env);
}

const BOOT = `
umount "$root/sys"
${MOUNT_ROOT}
ip link set lo up
mkdir "$root/dev/pts"
mount -t devpts -o newinstance devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
ln -s ../run "$root/var/run"
mount -t tmpfs -o mode=755 run "$root/run"
mount -t sysfs -o ro sysfs "$root/sys"
mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
${ENTER_ROOT}
mount --make-rshared /
echo booting
exec setpriv --bounding-set -sys_boot,-sys_time,-sys_module,-sys_rawio,-syslog,-audit_control,-audit_read \\
  env -i container=lastmile-test SYSTEMD_GENERATOR_PATH=/none SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/systemd/transient /lib/systemd/systemd
`;

export class BootedSystemd implements AsyncDisposable {
  /** The host path of its `/`. It must be on a disk, or systemd will not store its credential key. */
  readonly root = mkdtempSync('/var/tmp/lastmile-systemd-');
  readonly #env = { PATH, root: this.root, name: basename(this.root) };
  #unshare: Started | undefined;
  #pid = '';

  async boot(): Promise<void> {
    const units = join(this.root, 'etc/systemd/system');
    makeRoot(this.root);
    for (const [name, text] of Object.entries(UNITS)) put(join(units, name), text);
    for (const name of JOURNAL) cpSync(`/lib/systemd/system/${name}`, join(units, name));
    put(join(this.root, 'etc/machine-id'), `${crypto.randomUUID().replaceAll('-', '')}\n`);
    makeDirectory(join(this.root, 'var/lib/systemd'), 0o755);
    const script = `${OWN_GROUP}\nmkdir "$group"\necho 0 >"$group/cgroup.procs"\nexec unshare --cgroup sh -euc "$0"`;
    this.#unshare = start([...UNSHARE, '--net', 'sh', '-euc', script, BOOT], this.#env);
    await this.#unshare.says(/booting/);
    const { pid } = this.#unshare.child;
    this.#pid = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim();
    // Exits with 0 once the boot is complete and no unit has failed.
    await vi.waitFor(() => this.run('systemctl is-system-running'), { timeout: 60_000 });
  }

  /** Adds what builds the add-ons: Node's headers, and a GCC that is new enough. Returns the value for `CXX`. */
  async installCompiler(): Promise<string> {
    cpSync(join(process.execPath, '../../include/node'), join(this.root, 'usr-local/include/node'), {
      recursive: true,
    });
    await done(['cp', '-a', await installToolchain(CACHE), join(this.root, 'opt/gcc-for-tests')]);
    return `/opt/gcc-for-tests/bin/${COMPILER}`;
  }

  /** Runs a shell command as root, in /root. @throws Error with the output unless the exit code is 0 */
  run(line: string): Promise<string> {
    const shell = ['sh', '-euc', `cd /root\n${line}`];
    return done(['nsenter', '--target', this.#pid, '--all', ...shell], {
      PATH,
      NODE_COMPILE_CACHE: '/tmp/compiled',
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#unshare !== undefined) {
      // When PID 1 exits, every other process in the namespace has exited.
      if (this.#pid !== '' && this.#unshare.child.exitCode === null)
        process.kill(Number(this.#pid), 'SIGKILL');
      await this.#unshare.ended;
      await removeGroup(this.#env);
    }
    rmSync(this.root, { recursive: true });
  }
}
