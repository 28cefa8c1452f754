/** A mount namespace in which a journey can use the default paths. Its changes to /etc and /var/lib end with it. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';

const SCRIPT = `
mount -t tmpfs host "$0"
mkdir -m 755 "$0/upper" "$0/work"
mount -t overlay -o "lowerdir=/etc,upperdir=$0/upper,workdir=$0/work" etc /etc
mount -t tmpfs -o mode=755 lib /var/lib`;

export class Host {
  readonly #holder: ChildProcess;

  private constructor(holder: ChildProcess) {
    this.#holder = holder;
  }

  static async create(scratch: string): Promise<Host> {
    mkdirSync(scratch);
    return await Host.#start(SCRIPT, scratch);
  }

  /** Creates a namespace that differs only in /usr, where the files of `directory` hide the system's. */
  static async withUsr(directory: string): Promise<Host> {
    return await Host.#start('mount -t overlay -o "lowerdir=$0:/usr" usr /usr', directory);
  }

  static async #start(mounts: string, directory: string): Promise<Host> {
    // `cat` holds the namespace until its input closes, which also happens if the test is killed.
    const script = `${mounts}; echo ready; exec cat`;
    const holder = spawn(
      'unshare',
      ['--mount', '--propagation', 'private', 'sh', '-euc', script, directory],
      {
        stdio: ['pipe', 'pipe', 'inherit'],
      },
    );
    await Promise.race([once(holder.stdout, 'data'), once(holder, 'exit')]);
    if (holder.exitCode !== null) throw new Error('cannot create a mount namespace with an overlay');
    return new Host(holder);
  }

  /** Returns the command prefix that runs a command in the namespace. */
  enter(cwd: string): string[] {
    return ['nsenter', `--target=${this.#holder.pid}`, '--mount', 'env', `--chdir=${cwd}`];
  }

  /** Returns the path by which the test's own process reaches a file in the namespace. */
  path(absolute: string): string {
    return `/proc/${this.#holder.pid}/root${absolute}`;
  }

  async remove(): Promise<void> {
    this.#holder.stdin!.end();
    await once(this.#holder, 'exit');
  }
}
