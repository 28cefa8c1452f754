/** A real Docker engine for one test file or bench, with a base image, and the way to build on it. See engine.sh. */

import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

export const REPOSITORY = fileURLToPath(new URL('../../../', import.meta.url));
/** Stands in for the Containerfile's public base image, and is of the same release of Debian. */
export const BASE = 'lastmile-base';
const SUITE = 'trixie';
const SECRETS = ['apt.conf', 'sources.list', 'npmrc', 'ca.crt'];
const PROXIES = ['http_proxy', 'https_proxy', 'no_proxy', 'HTTP_PROXY', 'HTTPS_PROXY', 'NO_PROXY'];

const script = (name: string): string => fileURLToPath(new URL(name, import.meta.url));
/** Killed with this process, whatever kills that. */
const runScript = (name: string, ...args: string[]): Promise<unknown> =>
  promisify(execFile)('setpriv', ['--pdeathsig=KILL', 'bash', script(name), ...args]);

export class Engine implements AsyncDisposable {
  /** Removed with the engine, however that ends. */
  readonly directory: string;
  /** With it, `bash` is a shell on the engine's host, and `docker` is Debian's. */
  readonly env: Readonly<Record<string, string>>;
  /** `docker build`, with what this machine needs for it. */
  readonly build: string;
  readonly #process: ChildProcess;
  readonly #ended: Promise<unknown>;

  private constructor(directory: string, child: ChildProcess, ended: Promise<unknown>) {
    this.directory = directory;
    this.#process = child;
    this.#ended = ended;
    const programs = [
      join(directory, 'shell'),
      script('ended'),
      join(REPOSITORY, 'node_modules/.docker-engine/usr/bin'),
    ];
    this.env = {
      PATH: [...programs, dirname(process.execPath), process.env['PATH']].join(':'),
      HOME: directory,
      TMPDIR: directory,
    };
    this.build = [
      `docker build --progress plain --network host --build-arg BASE=${BASE}`,
      ...SECRETS.map((id) => `--secret id=${id},src=${join(directory, 'site', id)}`),
      ...PROXIES.flatMap((name) => (process.env[name] ? [`--build-arg '${name}=${process.env[name]}'`] : [])),
    ].join(' ');
  }

  /** Resolves when it answers. It has no image yet. @throws Error where there can be none, as without root */
  static async start(): Promise<Engine> {
    const child = spawn('bash', [script('engine.sh')]);
    const ended = once(child, 'close');
    const complaints = text(child.stderr);
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    const [directory, ready] = [await lines.next(), await lines.next()];
    if (directory.done === true || ready.value !== 'ready') throw new Error(await complaints);
    return new Engine(directory.value, child, ended);
  }

  /** Makes {@link BASE} and what {@link build} needs: half a minute where the base is not cached, otherwise seconds. */
  async importBase(): Promise<void> {
    const site = join(this.directory, 'site');
    mkdirSync(site);
    await Promise.all([
      runScript('site.sh', SUITE, site),
      runScript('base.sh', SUITE, this.directory, join(process.execPath, '../..')),
    ]);
    await this.sh(`docker import ${this.directory}/base.tar ${BASE} && rm ${this.directory}/base.tar`);
  }

  /** Commands on the engine's host, in the root of the repository, however they end. `printed` has both streams. */
  async attempt(commands: string): Promise<{ readonly code: number | null; readonly printed: string }> {
    const child = spawn('bash', ['-euo', 'pipefail', '-c', `exec 2>&1\n${commands}`], {
      cwd: REPOSITORY,
      env: this.env,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const [[code], printed] = await Promise.all([once(child, 'close'), text(child.stdout)]);
    return { code, printed: printed.trim() };
  }

  /** Likewise. @throws Error with what they printed, unless they end with 0 */
  async sh(commands: string): Promise<string> {
    const { code, printed } = await this.attempt(commands);
    if (code !== 0) throw new Error(`${commands}\nended with ${code}:\n${printed}`);
    return printed;
  }

  /** As when whoever started it is killed: its input ends. Resolves when nothing of it is left. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#process.stdin?.end();
    await this.#ended;
  }
}
