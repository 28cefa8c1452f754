/** A minimal Debian that boots its own systemd. It has only a loopback interface, and none of this machine's files. */

import { cpSync, globSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect } from 'vitest';
import { CACHE } from '../../counterparts/support.ts';
import { type Filling, Guide } from '../../fakes/commands/guide.ts';
import { undeclaredFiles, undeclaredMessage } from '../../fakes/instance/undeclared-files.ts';
import { OWN_GROUP, removeGroup } from '../../with-tools/deploy/booted-systemd.ts';
import { done, ENTER_ROOT, PATH, type Started, start, UNSHARE } from '../../with-tools/deploy/own-root.ts';

const SUITE = 'trixie';
/** The default, and those that journeys choose with `init --data`. */
const STATE_DIRECTORIES = ['var/lib/lastmile/state', 'srv/*/state'];

/** Without these capabilities and a writable /proc/sys or /sys, its units cannot change the kernel or the clock. */
const BOOT = `
umount "$root/sys"
ip link set lo up
mount --bind "$root" "$root"
cd "$root"
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 run run
mount -t tmpfs -o mode=755 dev dev
for device in null zero full random urandom tty; do cp -a "/dev/$device" dev/; done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
${ENTER_ROOT}
mount --make-rshared /
echo booting
exec setpriv --bounding-set -sys_boot,-sys_time,-sys_module,-sys_rawio,-syslog,-audit_control,-audit_read,-wake_alarm \\
  env -i container=lastmile-test /usr/lib/systemd/systemd
`;

export class DebianHost implements AsyncDisposable {
  readonly root = mkdtempSync('/var/tmp/lastmile-debian-');
  readonly #env = { PATH, root: this.root, name: basename(this.root) };
  #unshare: Started | undefined;
  #pid = '';

  async install(): Promise<void> {
    const archive = join(CACHE, `debian-root/${SUITE}-${process.arch}.tar`);
    await done(['bash', join(import.meta.dirname, 'debian-root.sh'), SUITE, archive], process.env);
    await done(['tar', '-C', this.root, '--numeric-owner', '-xf', archive]);
    await this.#boot();
  }

  /** Copies a file or directory into the host, as from a USB stick. */
  copy(from: string, to: string): void {
    cpSync(from, this.path(to), { recursive: true, verbatimSymlinks: true });
  }

  path(absolute: string): string {
    return join(this.root, absolute);
  }

  /** Runs a shell command as root, in /root. @throws Error with the output unless the exit code is 0 */
  run(line: string): Promise<string> {
    return done(['nsenter', '--target', this.#pid, '--all', 'sh', '-euc', `cd /root\n${line}`], {
      PATH,
      HOME: '/root',
      LASTMILE_CA_PASSPHRASE_FILE: '/root/passphrase',
      LASTMILE_TIMEOUT: '120',
    });
  }

  /** Opens a page of the manual, whose commands `run` runs and appends to `typed`. */
  guide(page: string, fill: Filling = {}, typed: string[] = []): Guide {
    const run = (line: string): Promise<string> => {
      typed.push(line);
      return this.run(line);
    };
    return new Guide(page, { cwd: '/', fill, instead: { '': run } });
  }

  /** Makes a change while the tutorial's workload signs, and expects no failed request. */
  async underLoad(change: () => Promise<void>): Promise<void> {
    const program = [process.execPath, join(import.meta.dirname, 'load.ts'), this.path('/etc/lastmile')];
    const load = start(['nsenter', '--target', this.#pid, '--net', ...program]);
    try {
      await load.says(/signing/);
      await change();
    } finally {
      load.child.kill();
    }
    expect(await load.ended, load.printed()).toBe(0);
  }

  async reboot(): Promise<void> {
    // The shutdown may end the command too.
    await this.run('systemctl reboot').catch(() => undefined);
    await this.#unshare?.ended;
    await removeGroup(this.#env);
    await this.#boot();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#unshare !== undefined) {
      // When PID 1 exits, every other process in the namespace has exited.
      if (this.#pid !== '' && this.#unshare.child.exitCode === null)
        process.kill(Number(this.#pid), 'SIGKILL');
      await this.#unshare.ended;
      await removeGroup(this.#env);
    }
    const undeclared = globSync(STATE_DIRECTORIES, { cwd: this.root }).flatMap((state) =>
      undeclaredFiles(this.path(state)),
    );
    rmSync(this.root, { recursive: true });
    if (undeclared.length > 0) throw new Error(undeclaredMessage(undeclared));
  }

  async #boot(): Promise<void> {
    this.#pid = '';
    const script = `${OWN_GROUP}\nmkdir "$group"\necho 0 >"$group/cgroup.procs"\nexec unshare --cgroup sh -euc "$0"`;
    // The host ends even if the test is killed.
    const unshare = ['setpriv', '--pdeathsig=KILL', ...UNSHARE, '--net'];
    this.#unshare = start([...unshare, 'sh', '-euc', script, BOOT], this.#env);
    await this.#unshare.says(/booting/);
    const { pid } = this.#unshare.child;
    this.#pid = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim();
    await this.run('until systemctl is-active multi-user.target; do sleep 0.2; done');
  }
}
