import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { freePort } from './free-port.ts';
import { nodeOf, runAsProcess, tryInProcess } from './run-command.ts';

/**
 * A complete instance: `lastmile init` and `lastmile serve` run as child processes, on ephemeral ports, with SoftHSM2
 * tokens, in a temporary directory.
 */
export interface RunningInstance {
  readonly directory: string;
  readonly workloadsPort: number;
  readonly controlPort: number;
  /** The port of the approver pages, if configured. */
  readonly pagesPort: number | undefined;
  /** The port that publishes public keys, if configured. */
  readonly publicationPort: number | undefined;
  /** The port of `listen.metrics`, if configured. */
  readonly metricsPort: number | undefined;
  /** The broker's process id. */
  readonly pid: number;
  /** The broker's stdout and stderr so far. */
  readonly output: () => string;
  /** Resolves once the broker's output matches. */
  readonly says: (what: RegExp) => Promise<void>;
  /** Resolves to the broker's exit code once its output is complete. */
  readonly ended: Promise<number | null>;
  /** Stops the broker and keeps the directory for `serveAgain`. Resolves to the exit code. */
  readonly end: (signal?: NodeJS.Signals) => Promise<number | null>;
  /** Starts a new broker on the same directory after `end`. Call `stop` only on the newest one. */
  readonly serveAgain: () => Promise<RunningInstance>;
  /** Stops the broker with SIGTERM and removes the directory. Resolves to the exit code. */
  readonly stop: () => Promise<number | null>;
}

export interface InstanceSettings {
  /** The `lastmile` to run; by default the one of this tree. */
  readonly program?: string | undefined;
  /** More arguments for `lastmile serve`. */
  readonly serve?: readonly string[];
  /** File descriptors that `lastmile serve` inherits, starting at 3. */
  readonly inherited?: readonly ('ignore' | number)[];
  /** Keeps the approvers' pages that `lastmile init` turns on. By default they are removed, for a faster start. */
  readonly pages?: boolean;
  /** Keeps the workload and control ports across restarts, so that clients can reconnect. */
  readonly fixedPorts?: boolean;
  /** Called between `init` and `serve` to edit the instance's files. */
  readonly prepare?: (directory: string) => Promise<void>;
}

/** Under vitest, the run's build (run-cache.ts), which starts several times faster than the sources. */
export const MAIN =
  process.env['RUN_CACHE'] === undefined
    ? fileURLToPath(new URL('../../broker/main.ts', import.meta.url))
    : join(process.env['RUN_CACHE'], 'build/broker/main.js');

/** A broker that is not serving by then is killed, and its output becomes the error. */
const START_LIMIT_MS = 60_000;

/** @throws Error with the broker's output if it exits before serving */
export async function startInstance(settings: InstanceSettings = {}): Promise<RunningInstance> {
  const parent = await mkdtemp(join(tmpdir(), 'lastmile-instance-'));
  const directory = join(parent, 'instance');
  const program = settings.program ?? MAIN;
  try {
    await initialise(directory, program);
    const config = join(directory, 'lastmile.yaml');
    if (!settings.pages)
      await writeFile(config, (await readFile(config, 'utf8')).replace(/^ {2}pages: .*\n/m, ''));
    if (settings.fixedPorts) await fixPorts(directory);
    await settings.prepare?.(directory);
    const args = ['serve', '--instance', directory, ...(settings.serve ?? [])];
    return await serveInstance({ parent, directory, args, program, inherited: settings.inherited });
  } catch (error) {
    await rm(parent, { recursive: true, force: true });
    throw error;
  }
}

/** Replaces port 0 before the first start. Another test could take an ephemeral port while the broker restarts. */
export async function fixPorts(directory: string): Promise<void> {
  const config = join(directory, 'lastmile.yaml');
  let text = await readFile(config, 'utf8');
  for (const listener of ['workloads', 'control'])
    text = text.replace(`${listener}: 127.0.0.1:0`, `${listener}: 127.0.0.1:${await freePort()}`);
  await writeFile(config, text);
}

/** `lastmile init` takes seconds: the tests of a run copy one instance, with its CA, serials and keys. */
async function initialise(directory: string, program: string): Promise<void> {
  const cache = program === MAIN ? process.env['RUN_CACHE'] : undefined;
  // One per vitest pool slot, which runs one file at a time.
  const original = cache === undefined ? directory : join(cache, `instance-${process.env['VITEST_POOL_ID']}`);
  if (!initialised.has(original) && !existsSync(original))
    initialised.set(
      original,
      runLastmile(['init', '--directory', original, '--workloads-port', '0', '--control-port', '0'], program),
    );
  await initialised.get(original);
  // Preserve the owners of the token files.
  if (original !== directory) execFileSync('cp', ['-a', original, directory]);
}

const initialised = new Map<string, Promise<string>>();

/**
 * Runs one `lastmile` command, in-process where possible. Pass `program` to force a child process.
 * @throws Error with its output if the exit code is not 0
 */
export async function runLastmile(args: readonly string[], program?: string): Promise<string> {
  const inProcess = program === undefined ? tryInProcess(args) : undefined;
  const { code, printed } = await (inProcess ?? runAsProcess(program ?? MAIN, args));
  if (code !== 0) throw new Error(`lastmile ${args.join(' ')} ended with ${code}:\n${printed}`);
  return printed;
}

export interface ServeSettings {
  /** A command that executes the broker, such as `nsenter`. */
  readonly wrapper?: readonly string[];
  /** Removed when the instance is stopped. */
  readonly parent: string;
  readonly directory: string;
  /** By default `serve` of that directory. */
  readonly args?: readonly string[];
  readonly program?: string;
  readonly startLimitMs?: number;
  /** File descriptors that the broker inherits, starting at 3. */
  readonly inherited?: readonly ('ignore' | number)[] | undefined;
}

/** Starts a broker on an existing instance. @throws Error with its output if it exits before serving */
export async function serveInstance(settings: ServeSettings): Promise<RunningInstance> {
  const { parent, directory, args = ['serve', '--instance', directory], program = MAIN } = settings;
  const [command, ...words] = [...(settings.wrapper ?? []), nodeOf(program), program, ...args];
  const child = spawn(command!, words, {
    stdio: ['ignore', 'pipe', 'pipe', ...(settings.inherited ?? [])],
  });
  const output = collect(child);
  const closed = once(child, 'close') as Promise<[number | null]>;
  const tooLate = setTimeout(() => child.kill('SIGKILL'), settings.startLimitMs ?? START_LIMIT_MS);
  const ports = await Promise.race([
    servingPorts(child),
    closed.then(([code]) => {
      throw new Error(`lastmile serve ended with ${code} before it served:\n${output()}`);
    }),
  ]).finally(() => clearTimeout(tooLate));
  const ended = closed.then(([code]) => code);
  const end = (signal: NodeJS.Signals = 'SIGTERM'): Promise<number | null> => {
    child.kill(signal);
    return ended;
  };
  return {
    directory,
    ...ports,
    pid: child.pid ?? 0,
    output,
    says: (what) =>
      new Promise((resolve) => {
        const look = (): void => {
          if (!what.test(output())) return;
          child.stdout?.off('data', look);
          child.stderr?.off('data', look);
          resolve();
        };
        child.stdout?.on('data', look);
        child.stderr?.on('data', look);
        look();
      }),
    ended,
    end,
    serveAgain: () => serveInstance(settings),
    stop: async () => {
      const code = await end();
      await rm(parent, { recursive: true, force: true });
      return code;
    },
  };
}

type Ports = Pick<
  RunningInstance,
  'workloadsPort' | 'controlPort' | 'pagesPort' | 'publicationPort' | 'metricsPort'
>;

/** Reads the ports from the JSON line that `lastmile serve` prints when it is ready. */
function servingPorts(child: ChildProcess): Promise<Ports> {
  return new Promise((resolve) => {
    if (child.stdout === null) throw new Error('standard output is not a pipe');
    // Never closed: closing it would stop the stream, and a broker that cannot write its log waits.
    createInterface({ input: child.stdout }).on('line', (line) => {
      if (!line.startsWith('{"serving":')) return;
      const { serving } = JSON.parse(line) as {
        serving: {
          workloads: string;
          control: string;
          pages?: string;
          publication?: string;
          metrics?: string;
        };
      };
      resolve({
        workloadsPort: portOf(serving.workloads),
        controlPort: portOf(serving.control),
        pagesPort: serving.pages === undefined ? undefined : portOf(serving.pages),
        publicationPort: serving.publication === undefined ? undefined : portOf(serving.publication),
        metricsPort: serving.metrics === undefined ? undefined : portOf(serving.metrics),
      });
    });
  });
}

function portOf(address: string): number {
  return Number(address.slice(address.lastIndexOf(':') + 1));
}

function collect(child: ChildProcess): () => string {
  const chunks: Buffer[] = [];
  child.stdout?.on('data', (chunk: Buffer) => chunks.push(chunk));
  child.stderr?.on('data', (chunk: Buffer) => chunks.push(chunk));
  return () => Buffer.concat(chunks).toString('utf8');
}
