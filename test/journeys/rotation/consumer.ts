/** The base of a consumer in the rotation journey: a workload with its own folder, keys, guide and programs. */

import { spawn } from 'node:child_process';
import { createPublicKey, type KeyObject } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { parse } from 'yaml';
import type { Filling } from '../../fakes/commands/guide.ts';
import { type Site, spiffeId } from '../harness/site.ts';

/** The result of one request. */
export interface Result {
  /** The version of each key that served it. */
  readonly versions: readonly number[];
  /** Decrypts or verifies it again. */
  readonly readBack?: () => unknown;
}

export type Program = ReturnType<Consumer['launch']>;

export const SIGNING = '--purpose sign --algorithm ES256';
export const ENCRYPTION = '--purpose encrypt --algorithm A256GCM';

export abstract class Consumer {
  /** The options of `keys create`, by the last part of each key's name. */
  abstract readonly creates: Readonly<Record<string, string>>;
  readonly operations: readonly string[] = ['sign'];
  /** The pause between two requests of the load. */
  readonly pauseMs: number = 500;
  /** The guide whose "Rotate" section applies. */
  readonly page: string | undefined = undefined;
  /** If set, that section has three blocks: the policy, the start, and putting the new version in place. */
  readonly needsRollout: boolean = false;
  readonly name: string;
  protected readonly site: Site;
  protected readonly env: Record<string, string>;
  protected readonly fill: Record<string, string>;
  readonly #programs: { stop(): Promise<void>; log(): string }[] = [];
  readonly #versions = new Map<string, number>();

  constructor(site: Site, name: string) {
    this.site = site;
    this.name = name;
    this.env = { ...site.env };
    this.fill = {
      billing: name,
      'spiffe://example.org/ns/billing/sa/invoices': spiffeId(name),
      'overlap: 1m': 'overlap: 1s',
      '--overlap 1h': '--overlap 1s',
    };
    mkdirSync(this.path(''));
  }

  get keys(): string[] {
    return Object.keys(this.creates).map((key) => `${this.name}/${key}`);
  }

  /** Starts the programs, once the broker has the keys. */
  abstract start(): Promise<void>;

  /** Uses each key once. */
  abstract request(text: string): Promise<Result>;

  /** Restarts or forks the program. `fully` includes the slow restarts. */
  async restart(_fully: boolean): Promise<void> {
    // By default, each request is a new process.
  }

  /** Writes the identity, policy and configuration, before the broker starts. */
  async configure(): Promise<void> {
    await this.site.addWorkload(this.name, this.operations);
    const [settings] = this.needsRollout ? parse(this.guide().take('Rotate')).keys : [];
    this.addKeySettings(settings);
  }

  async beginRotation(): Promise<void> {
    if (this.page === undefined)
      await this.run(`lastmile keys rotate ${this.keys.join(' ')} --reason journey`);
    else await this.#rotateBlock(this.needsRollout ? 1 : 0);
  }

  /** Certifies or distributes a prepared version. */
  async rollOut(version: number): Promise<void> {
    if (this.needsRollout)
      await this.#rotateBlock(2, { '@2': `@${version}`, '--key-version 2': `--key-version ${version}` });
  }

  log(): string {
    return this.#programs.map((program) => program.log().slice(-1500)).join('');
  }

  async stop(): Promise<void> {
    for (const program of this.#programs.toReversed()) await program.stop();
  }

  /** Starts a long-running command in this consumer's folder. */
  launch(command: string, stopSignal: NodeJS.Signals = 'SIGTERM') {
    const child = spawn('bash', ['--norc', '-c', `exec env ${command}`], {
      cwd: this.path(''),
      env: this.env,
    });
    const exited = once(child, 'exit');
    let log = '';
    child.stdout.resume();
    child.stderr.on('data', (chunk) => (log += chunk));
    const program = {
      child,
      log: () => log,
      /** Waits until `isReady` holds, and fails if the program exits first. */
      async until(isReady: () => unknown): Promise<void> {
        while (!(await isReady())) {
          if ((child.exitCode ?? child.signalCode) !== null)
            throw new Error(`${command}\nexited:\n${log.slice(-3000)}`);
          await delay(250);
        }
      },
      async stop(): Promise<void> {
        child.kill(stopSignal);
        await exited;
      },
    };
    this.#programs.push(program);
    return program;
  }

  /** Starts a server that logs "listening on". */
  protected async listen(command: string): Promise<void> {
    const program = this.launch(command);
    await program.until(() => program.log().includes('listening on'));
  }

  protected addKeySettings(settings: object = {}): void {
    this.site.editPolicy((policy) => {
      policy.keys ??= [];
      policy.keys.push({
        keys: this.keys,
        rotation: { overlap: '1s' },
        ...settings,
        id: `${this.name}-keys`,
      });
    });
  }

  protected path(file: string): string {
    return this.site.path(`${this.name}/${file}`);
  }

  protected write(file: string, content: string): string {
    return this.site.write(`${this.name}/${file}`, content);
  }

  protected read(file: string): string {
    return this.site.read(`${this.name}/${file}`).toString();
  }

  /** Runs a command in this consumer's folder. `lastmile` gets a deadline that a loaded machine meets. */
  protected run(command: string): Promise<string> {
    return this.site.run(
      `cd ${this.name}; ${command}${command.startsWith('lastmile ') ? ' --timeout 100' : ''}`,
    );
  }

  protected guide(page = this.page) {
    return this.site.guide(`docs/integrations/${page}.md`, {
      cwd: this.path(''),
      env: this.env,
      fill: this.fill,
      instead: { 'lastmile ': (command) => this.run(command) },
    });
  }

  /** Returns the version with this public key. Queries as the operator, whose lookups do not acknowledge a new version. */
  protected async versionOf(publicKey: KeyObject): Promise<number> {
    const id = (key: KeyObject) => key.export({ format: 'jwk' }).x!;
    if (!this.#versions.has(id(publicKey)))
      for (const { key, version, publicKeyPem } of await this.site.as('operator').json('keys list'))
        if (this.keys.includes(key) && publicKeyPem)
          this.#versions.set(id(createPublicKey(publicKeyPem)), version);
    const version = this.#versions.get(id(publicKey));
    if (version === undefined) throw new Error(`${this.name} used a key that is not its own`);
    return version;
  }

  async #rotateBlock(index: number, fill: Filling = {}): Promise<void> {
    const guide = this.guide();
    for (let skipped = 0; skipped < index; skipped++) guide.take('Rotate');
    await guide.next('Rotate', fill);
  }
}
