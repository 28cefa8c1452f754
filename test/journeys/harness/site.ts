/** One production installation for a journey: a shell with the packaged commands, identities, configuration and a broker. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, isAbsolute, join, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { vi } from 'vitest';
import { parse, parseDocument, stringify } from 'yaml';
import { startAgent } from '../../fakes/agent/agent.ts';
import { Guide, type Reader } from '../../fakes/commands/guide.ts';
import { SvidIssuer } from '../../fakes/identity/svid-files.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { undeclaredFiles, undeclaredMessage } from '../../fakes/instance/undeclared-files.ts';
import { freePorts } from '../../fakes/network/free-port.ts';
import { type Started, start } from '../../with-tools/deploy/own-root.ts';
import { Host } from './host.ts';
import { installedCommands, scriptOf } from './packages.ts';
import { type Token, tokenOptions } from './tokens.ts';

export const spiffeId = (name: string): string => `spiffe://prod.example/${name}`;

/** Waits until `check` stops throwing. The timeout only guards against hangs. */
export const eventually = <T>(check: () => T | Promise<T>): Promise<T> =>
  vi.waitFor(check, { timeout: 240_000, interval: 300 });

type Yaml = ReturnType<typeof JSON.parse>;

export class Site {
  /** Commands run here. */
  readonly directory = realpathSync(mkdtempSync(join(tmpdir(), 'lastmile-journey-')));
  /** The variables of every command. Add an agent's `env` to it for the programs that use that agent. */
  readonly env: Record<string, string>;
  /** The broker that was started last. */
  broker: RunningInstance | undefined;
  readonly #bin: string;
  readonly #issuer: SvidIssuer;
  readonly #agents: { stop(): Promise<unknown> }[] = [];
  readonly #commands = new Set<ChildProcess>();
  /** What the state directory held at any stop, beyond the table of state files. */
  readonly #undeclared = new Set<string>();
  #steps = '';
  #host: Host | undefined;
  #overlay: Host | undefined;

  private constructor(bin: string, issuer: SvidIssuer) {
    this.#bin = bin;
    this.#issuer = issuer;
    this.env = {
      PATH: [bin, process.env['PATH']].join(delimiter),
      HOME: this.directory,
      // The default of 5 seconds would make the journeys depend on the machine's speed.
      LASTMILE_TIMEOUT: '100',
      NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] ?? '',
    };
    // Token workers run as other users.
    chmodSync(this.directory, 0o755);
  }

  /** @param peer a site whose trust domain this one joins, as a standby or a cluster member does */
  static async create(peer?: Site): Promise<Site> {
    if (process.getuid?.() !== 0) throw new Error('journeys need root, because a production broker does');
    return new Site(await installedCommands(), peer ? peer.#issuer : await SvidIssuer.create('prod.example'));
  }

  /** Creates a site that uses the system's default paths, in a mount namespace. The journey runs `init` itself. */
  static async onOwnHost(bin: string, options?: { hasOwnNetwork: boolean }): Promise<Site> {
    const site = new Site(bin, await SvidIssuer.create('prod.example'));
    site.#host = await Host.create(site.path('host'), options);
    return site;
  }

  /** Connects two sites that have their own networks. This one gets the address `PREFIX.1`, and `client` `PREFIX.2`. */
  link(client: Site, prefix: string): void {
    if (this.#host === undefined || client.#host === undefined) throw new Error('both sites need a host');
    this.#host.link(client.#host, prefix);
  }

  /** Runs later commands and brokers with unpacked packages, as if they were installed in /usr. */
  async overlayUsr(directory: string): Promise<void> {
    this.#overlay = await Host.withUsr(directory);
  }

  /** The instance directory that commands find by default. */
  get instance(): string {
    return this.#host ? '/etc/lastmile' : '.lastmile';
  }

  path(name: string): string {
    return this.#host && isAbsolute(name) ? this.#host.path(name) : join(this.directory, name);
  }

  read(name: string): Buffer {
    return readFileSync(this.path(name));
  }

  /** Replaces a file atomically, and returns its path. */
  write(name: string, content: string | Uint8Array, mode = 0o600): string {
    const path = this.path(name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(`${path}.new`, content);
    chmodSync(`${path}.new`, mode);
    renameSync(`${path}.new`, path);
    return path;
  }

  /** Starts one program in the background. */
  spawn(command: string): Started {
    const started = start(this.#shell(`exec env ${command}`), this.env, this.directory);
    this.#commands.add(started.child);
    return started;
  }

  /** Runs a shell command that may fail. */
  async attempt(command: string) {
    const [shell, ...words] = this.#shell(command);
    const child = spawn(shell!, words, {
      cwd: this.directory,
      env: this.env,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    this.#commands.add(child);
    const [[code], out, err] = await Promise.all([
      once(child, 'close'),
      text(child.stdout),
      text(child.stderr),
    ]);
    this.#commands.delete(child);
    return { code: code as number | null, out, err };
  }

  /** Runs a shell command that must succeed, and returns its standard output. */
  async run(command: string): Promise<string> {
    const { code, out, err } = await this.attempt(command);
    if (code !== 0) throw new Error(`${command}\nexited with ${code}:\n${out}${err}`);
    return out;
  }

  /** Runs `lastmile` commands as the operator or a workload, with a deadline that a loaded machine meets. */
  as(name: string) {
    const command = (words: string) => `lastmile ${words} --as ${name} --timeout 100`;
    return {
      attempt: (words: string) => this.attempt(command(words)),
      run: (words: string) => this.run(command(words)),
      json: async (words: string) => JSON.parse(await this.run(command(`${words} --json`))),
    };
  }

  /** Follows a page of the manual in this site's shell. */
  guide(page: string, reader: Partial<Reader> = {}): Guide {
    return new Guide(page, {
      cwd: this.directory,
      env: this.env,
      program: scriptOf(this.#bin, 'lastmile'),
      wrapper: (cwd) => this.#enter(cwd),
      ...reader,
    });
  }

  /** Runs `init --production`, completes the tokens' configuration, and issues the broker's and the operator's SVIDs. */
  async init(first: Token, ...others: Token[]): Promise<void> {
    const port = await freePorts();
    this.#steps = await this.run(
      `lastmile init --production --directory .lastmile --data data --administrator ${spiffeId('operator')} ` +
        `--listen 127.0.0.1 --workloads-port ${port} --control-port ${port + 1} --profile ${first.profile} ${tokenOptions(first)}`,
    );
    this.editConfig((config) => {
      config.tokens = [{ ...config.tokens[0], ...first }, ...others];
    });
    this.write('.lastmile/svid/svid_bundle.pem', this.#issuer.certificate);
    await this.#issue('lastmile/broker', 'svid/svid');
    await this.#issue('operator', 'client/operator');
  }

  /** Returns the command that `init` printed with these words. */
  printedStep(words: string): string {
    const step = this.#steps.split('\n').find((line) => line.includes(`lastmile ${words} `));
    if (step === undefined) throw new Error(`init printed no "${words}":\n${this.#steps}`);
    return step.trim();
  }

  /** Creates an identity for `--as NAME`. */
  async addIdentity(name: string): Promise<void> {
    const operator = JSON.parse(this.read('.lastmile/client/operator.json').toString());
    const svid = await this.#issue(name, `client/${name}`);
    this.write(`.lastmile/client/${name}.json`, JSON.stringify({ ...operator, ...svid }));
  }

  /** Creates an identity, and a rule that allows the operations on the keys `NAME/*`. `rule` amends it. */
  async addWorkload(name: string, operations: readonly string[], rule: object = {}) {
    await this.addIdentity(name);
    this.editPolicy((policy) => {
      policy.rules ??= [];
      policy.rules.push({ id: name, workloads: [spiffeId(name)], keys: [`${name}/*`], operations, ...rule });
    });
    return this.as(name);
  }

  /** Replaces a workload's SVID and its key, and returns the path of the new certificate. */
  async renewIdentity(name: string, notAfter?: Date): Promise<string> {
    return (await this.#issue(name, `client/${name}`, notAfter)).certificate;
  }

  /** Like `editPolicy`, this only writes the file. It does not wait for a running broker to load it. */
  editConfig(edit: (config: Yaml) => void): void {
    this.#edit(`${this.instance}/lastmile.yaml`, edit);
  }

  editPolicy(edit: (policy: Yaml) => void): void {
    this.#edit(`${this.instance}/policy.yaml`, edit);
  }

  /** Resolves once the broker listens, regardless of the state of its tokens. */
  async start(args: string[] = this.#serveArguments()): Promise<void> {
    this.broker = await serveInstance({
      parent: this.directory,
      directory: this.path(this.instance),
      wrapper: this.#enter(),
      // Only guards against hangs. Several brokers and a database may share a loaded machine.
      startLimitMs: 240_000,
      program: scriptOf(this.#bin, 'lastmile'),
      args,
    });
  }

  async stop(signal?: NodeJS.Signals): Promise<void> {
    await this.broker?.end(signal);
    this.#noteUndeclaredFiles();
  }

  async restart(signal?: NodeJS.Signals): Promise<void> {
    await this.stop(signal);
    await this.start();
  }

  /** Starts `lastmile-agent` for a workload, for example with `'ssh', '--ssh-key', 'web/ssh'`. */
  async startAgent(workload: string, ...args: string[]) {
    const agent = await startAgent(
      [...args, '--instance', this.path('.lastmile'), '--as', workload],
      [process.execPath, scriptOf(this.#bin, 'lastmile-agent')],
    );
    this.#agents.push(agent);
    return agent;
  }

  /** @throws Error, after removing everything, if the state directory has held an undeclared file */
  async remove(): Promise<void> {
    for (const command of this.#commands) command.kill();
    await Promise.all(this.#agents.map((agent) => agent.stop()));
    await this.stop();
    await this.#host?.remove();
    await this.#overlay?.remove();
    rmSync(this.directory, { recursive: true, force: true });
    if (this.#undeclared.size > 0) throw new Error(undeclaredMessage(this.#undeclared));
  }

  #noteUndeclaredFiles(): void {
    const config = `${this.instance}/lastmile.yaml`;
    // Some sites are only clients, and a journey may leave its configuration invalid.
    if (!existsSync(this.path(config))) return;
    const setting = parseDocument(this.read(config).toString()).get('state');
    if (typeof setting !== 'string') return;
    const state = resolve(this.directory, this.instance, setting);
    for (const path of undeclaredFiles(this.#host?.path(state) ?? state)) this.#undeclared.add(path);
  }

  #serveArguments(): string[] {
    return this.#host ? ['serve'] : this.printedStep('serve').split(' ').slice(1);
  }

  #enter(cwd = this.directory): string[] {
    return (this.#host ?? this.#overlay)?.enter(cwd) ?? [];
  }

  #shell(command: string): string[] {
    return [...this.#enter(), 'bash', '--norc', '-euo', 'pipefail', '-c', command];
  }

  #edit(file: string, edit: (document: Yaml) => void): void {
    const document = parse(this.read(file).toString());
    edit(document);
    this.write(file, stringify(document, { aliasDuplicateObjects: false }));
  }

  async #issue(name: string, stem: string, notAfter = new Date(Date.now() + 43_200_000)) {
    const { certificate, key } = await this.#issuer.issue(spiffeId(name), { notAfter });
    return {
      certificate: this.write(`.lastmile/${stem}.pem`, certificate),
      key: this.write(`.lastmile/${stem}_key.pem`, key),
    };
  }
}
