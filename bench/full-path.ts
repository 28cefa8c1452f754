import type { RunningInstance } from '../test/fakes/instance/instance.ts';
import { connection, FULL_PATH_KEYS, type FullPathKey, startBenchInstance } from './bench-instance.ts';
import { BenchChild } from './child.ts';
import type { Sample } from './closed-loop.ts';
import { brokerProcesses, type MeasuredProcess, proportionalMib, threadsOf } from './linux-processes.ts';
import type { LoadRequest } from './load-generator.ts';
import { ModuleTime } from './probe/module-time.ts';
import type { Content, Load } from './scenarios.ts';
import { verifyMicros } from './verify-time.ts';

/** Values by process role. All token workers are summed. */
export type ByRole = Readonly<Record<string, number>>;

export interface FullPathSample extends Sample {
  /** CPU microseconds per operation, by role. The load generator's role is `load`. */
  readonly cpuUsPerOperation: ByRole;
  /** The same, by role and thread kind, such as `broker files`. */
  readonly threadUsPerOperation: ByRole;
  /** Voluntary context switches by role and thread kind, excluding the load generator. */
  readonly switchesPerOperation: ByRole;
  /** Worker CPU time inside `C_SignInit` and `C_Sign`. */
  readonly moduleUsPerOperation: number;
  /** The cost of one P-256 verification, measured right after the run. */
  readonly verifyUs: number;
}

/** Benchmarks the full path: SDK, TLS, gateway, policy, result verification, durable audit log, worker and token. */
export class FullPath {
  readonly #instance: RunningInstance;
  readonly #load: BenchChild<LoadRequest>;
  readonly #module: ModuleTime;
  /** The number of results verified so far. */
  #checked = 0;

  private constructor(instance: RunningInstance, load: BenchChild<LoadRequest>, module: ModuleTime) {
    this.#instance = instance;
    this.#load = load;
    this.#module = module;
  }

  /**
   * @param program see `startBenchInstance`
   * @param prepare edits the instance's files before it starts
   */
  static async open(
    program?: string,
    prepare?: (directory: string) => Promise<unknown>,
    keys: readonly FullPathKey[] = FULL_PATH_KEYS,
  ): Promise<FullPath> {
    using unopened = new DisposableStack();
    const module = unopened.use(new ModuleTime());
    const configure = async (directory: string) => {
      await module.install(directory);
      await prepare?.(directory);
    };
    const instance = await startBenchInstance(program, configure, keys);
    unopened.move();
    const load = new BenchChild<LoadRequest>(new URL('load-generator.ts', import.meta.url));
    const signingKeys = keys.filter(({ algorithm }) => algorithm !== 'A256GCM').map(({ key }) => key);
    const path = new FullPath(instance, load, module);
    try {
      await load.request({ kind: 'connect', options: connection(instance, 'payments'), signingKeys });
    } catch (error) {
      await path.close();
      throw error;
    }
    return path;
  }

  get checkedResults(): number {
    return this.#checked;
  }

  /**
   * Runs a timed load, then verifies every result.
   * @throws Error if a result is wrong
   */
  async run(
    { key, algorithm }: FullPathKey,
    { mode, inFlight }: Load,
    seconds: number,
    content: Content = 'message',
  ): Promise<FullPathSample> {
    const processes = [...this.processes, { pid: this.#load.pid, role: 'load' }];
    const threads = () =>
      processes.flatMap(({ pid, role }) => threadsOf(pid).map((use) => ({ ...use, role })));
    const before = new Map(threads().map((thread) => [thread.id, thread]));
    const inModule = this.#module.micros;
    const sample = await this.#load.request<Sample>({
      kind: 'run',
      key,
      algorithm,
      content,
      mode,
      inFlight,
      seconds,
    });
    const used = threads().map(({ id, role, kind, micros, switches }) => ({
      role,
      thread: `${role} ${kind}`,
      micros: (micros - (before.get(id)?.micros ?? 0)) / sample.operations,
      switches: (switches - (before.get(id)?.switches ?? 0)) / sample.operations,
    }));
    const measured = {
      cpuUsPerOperation: sums(used.map(({ role, micros }) => [role, micros])),
      threadUsPerOperation: sums(used.map(({ thread, micros }) => [thread, micros])),
      switchesPerOperation: sums(
        used.filter(({ role }) => role !== 'load').map(({ thread, switches }) => [thread, switches]),
      ),
      moduleUsPerOperation: (this.#module.micros - inModule) / sample.operations,
      verifyUs: verifyMicros(),
    };
    this.#checked += await this.#load.request<number>({ kind: 'check' });
    return { ...sample, ...measured };
  }

  /** Returns the last lines of the broker's output, for diagnosing failures. */
  lastWords(lines: number): string {
    return this.#instance.output().trimEnd().split('\n').slice(-lines).join('\n');
  }

  /** Returns the median denial latency in milliseconds for each key. */
  refusals(keys: readonly string[], calls: number): Promise<readonly number[]> {
    return this.#load.request({ kind: 'refusals', keys, calls });
  }

  /** The broker and its children. */
  get processes(): readonly MeasuredProcess[] {
    return brokerProcesses(this.#instance.pid);
  }

  /** Returns PSS in MiB, excluding the load generator. */
  memory(): ByRole {
    return sums(this.processes.map(({ pid, role }) => [role, proportionalMib(pid)]));
  }

  async close(): Promise<void> {
    await this.#load.stop();
    await this.#instance.stop();
    this.#module[Symbol.dispose]();
  }
}

function sums(values: readonly (readonly [name: string, value: number])[]): ByRole {
  const all: Record<string, number> = {};
  for (const [name, value] of values) all[name] = (all[name] ?? 0) + value;
  return all;
}
