/** A mount namespace in which a journey can use the default paths. Its changes to /etc and /var/lib end with it. */

import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';

const SCRIPT = `
mount -t tmpfs host "$0"
mkdir -m 755 "$0/upper" "$0/work"
mount -t overlay -o "lowerdir=/etc,upperdir=$0/upper,workdir=$0/work" etc /etc
mount -t tmpfs -o mode=755 lib /var/lib`;

export class Host {
  readonly #holder: ChildProcess;
  readonly #namespaces: readonly string[];

  private constructor(holder: ChildProcess, namespaces: readonly string[]) {
    this.#holder = holder;
    this.#namespaces = namespaces;
  }

  /** With `hasOwnNetwork`, the host reaches only itself and the hosts that it is linked to. */
  static async create(scratch: string, { hasOwnNetwork = false } = {}): Promise<Host> {
    mkdirSync(scratch);
    if (!hasOwnNetwork) return await Host.#start(SCRIPT, scratch);
    return await Host.#start(`${SCRIPT}\nip link set lo up`, scratch, ['--mount', '--net']);
  }

  /** Creates a namespace that differs only in /usr, where the files of `directory` hide the system's. */
  static async withUsr(directory: string): Promise<Host> {
    return await Host.#start('mount -t overlay -o "lowerdir=$0:/usr" usr /usr', directory);
  }

  static async #start(mounts: string, directory: string, namespaces = ['--mount']): Promise<Host> {
    // `cat` holds the namespace until its input closes, which also happens if the test is killed.
    const script = `${mounts}; echo ready; exec cat`;
    const holder = spawn(
      'unshare',
      [...namespaces, '--propagation', 'private', 'sh', '-euc', script, directory],
      {
        stdio: ['pipe', 'pipe', 'inherit'],
      },
    );
    await Promise.race([once(holder.stdout, 'data'), once(holder, 'exit')]);
    if (holder.exitCode !== null) throw new Error('cannot create a mount namespace with an overlay');
    return new Host(holder, namespaces);
  }

  /** Returns the command prefix that runs a command in the namespace. */
  enter(cwd: string): string[] {
    return ['nsenter', `--target=${this.#holder.pid}`, ...this.#namespaces, 'env', `--chdir=${cwd}`];
  }

  /** Becomes the default gateway `PREFIX.1` of `client`, whose address is `PREFIX.2`. Both need their own network. */
  link(client: Host, prefix: string): void {
    const name = `to${client.#holder.pid}`;
    this.#ip(`link add ${name} type veth peer name uplink netns ${client.#holder.pid}`);
    this.#ip(`address add ${prefix}.1/24 dev ${name}`);
    this.#ip(`link set ${name} up`);
    client.#ip(`address add ${prefix}.2/24 dev uplink`);
    client.#ip('link set uplink up');
    client.#ip(`route add default via ${prefix}.1`);
  }

  #ip(words: string): void {
    if (!this.#namespaces.includes('--net')) throw new Error("this host uses the machine's network");
    execFileSync('nsenter', [`--target=${this.#holder.pid}`, '--net', 'ip', ...words.split(' ')]);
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
