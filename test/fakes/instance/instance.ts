import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MAIN, nodeOf, programFor, runCommand } from '../commands/run-command.ts';
import { freePort } from '../network/free-port.ts';
import { startsQuickly, warmPool } from '../runner/test-build.ts';
import { type BrokerProcess, coldProcess, warmProcess } from './broker-process.ts';
import { QUICK_START } from './warm-pool.ts';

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
  /** Starts each broker exactly as a user does, for a test of the process itself, such as its memory or start time. */
  readonly cold?: boolean | undefined;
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

export { MAIN };

/** A broker that is not serving by then is killed, and its output becomes the error. */
const START_LIMIT_MS = 60_000;

/** Creates an instance and starts its broker. @throws Error with the broker's output if it exits before serving */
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
    const { inherited, cold } = settings;
    return await startBroker({ parent, directory, args, program, inherited, cold }, 'new');
  } catch (error) {
    await rm(parent, { recursive: true, force: true });
    throw error;
  }
}

/** Returns true if the test asks nothing special of the broker's process. */
function isOrdinary({ cold, program = MAIN, inherited, wrapper, args = ['serve'] }: ServeSettings): boolean {
  if (args[0] !== 'serve') return false;
  if (cold || program !== MAIN) return false;
  if (inherited !== undefined || wrapper !== undefined) return false;
  return startsQuickly();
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
export async function runLastmile(args: readonly string[], program = programFor(args)): Promise<string> {
  const { code, printed } = await runCommand(args, { program });
  if (code !== 0) throw new Error(`lastmile ${args.join(' ')} ended with ${code}:\n${printed}`);
  return printed;
}

export interface ServeSettings extends Pick<InstanceSettings, 'cold'> {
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
export function serveInstance(settings: ServeSettings): Promise<RunningInstance> {
  return startBroker(settings, 'stopped');
}

/** The warm processes that this test file has used. A copy or a restore in another directory keeps its CA. */
const served: { readonly hostId: number; readonly directory: string; readonly ca: string }[] = [];

/** A broker never gets a process that has served its instance before, so nothing survives a restart in memory. */
async function startBroker(
  settings: ServeSettings,
  state: 'new' | 'stopped' | 'crashed',
): Promise<RunningInstance> {
  const { directory, args = ['serve', '--instance', directory], program = MAIN, wrapper = [] } = settings;
  const startCold = (options: readonly string[]): Promise<RunningInstance> => {
    const command = [...wrapper, nodeOf(program), ...options, program, ...args];
    return whenServing(coldProcess(command, settings.inherited), settings);
  };
  if (!isOrdinary(settings)) return startCold([]);
  if (state === 'crashed') return startCold(QUICK_START);
  const pool = warmPool();
  const caFile = join(directory, 'pki/ca.crt');
  if (pool === undefined || !existsSync(caFile)) return startCold(QUICK_START);

  const ca = readFileSync(caFile, 'utf8');
  const related = served.filter((earlier) => earlier.directory === directory || earlier.ca === ca);
  const avoid = state === 'new' ? [] : related.map(({ hostId }) => hostId);
  const broker = await warmProcess(pool, { args, avoid });
  served.push({ hostId: broker.hostId, directory, ca });
  return whenServing(broker, settings);
}

/** The line that `lastmile serve` prints when it is ready. */
const SERVING = /\{"serving":\{.*\n/;

async function whenServing(broker: BrokerProcess, settings: ServeSettings): Promise<RunningInstance> {
  const { output, events } = broker;
  let hasStoppedCleanly = false;
  const ended = broker.ended.then((exitCode) => {
    hasStoppedCleanly = exitCode === 0;
    return exitCode;
  });
  const says = (what: RegExp): Promise<void> =>
    new Promise((resolve) => {
      const look = (): void => {
        if (!what.test(output())) return;
        events.off('output', look);
        resolve();
      };
      events.on('output', look);
      look();
    });
  const end = (signal: NodeJS.Signals = 'SIGTERM'): Promise<number | null> => {
    broker.kill(signal);
    return ended;
  };
  const tooLate = setTimeout(() => broker.kill('SIGKILL'), settings.startLimitMs ?? START_LIMIT_MS);
  const code = await Promise.race([says(SERVING), ended]).finally(() => clearTimeout(tooLate));
  const [line] = SERVING.exec(output()) ?? [];
  if (line === undefined) throw new Error(`lastmile serve ended with ${code} before it served:\n${output()}`);
  return {
    directory: settings.directory,
    ...portsOf(JSON.parse(line).serving),
    get pid() {
      return broker.pid();
    },
    output,
    says,
    ended,
    end,
    serveAgain: () => startBroker(settings, hasStoppedCleanly ? 'stopped' : 'crashed'),
    stop: async () => {
      await end();
      await rm(settings.parent, { recursive: true, force: true });
      return ended;
    },
  };
}

interface Addresses {
  readonly workloads: string;
  readonly control: string;
  readonly pages?: string;
  readonly publication?: string;
  readonly metrics?: string;
}

function portsOf({ workloads, control, pages, publication, metrics }: Addresses) {
  return {
    workloadsPort: portOf(workloads),
    controlPort: portOf(control),
    pagesPort: pages === undefined ? undefined : portOf(pages),
    publicationPort: publication === undefined ? undefined : portOf(publication),
    metricsPort: metrics === undefined ? undefined : portOf(metrics),
  };
}

function portOf(address: string): number {
  return Number(address.slice(address.lastIndexOf(':') + 1));
}
