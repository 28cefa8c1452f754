/** Starts and kills a round's brokers, and restarts one that exits in order to rejoin, as a service manager does. */

import type { ClusterBroker } from '../../fakes/cluster/cluster.ts';
import type { RunningInstance } from '../../fakes/instance/instance.ts';

const SKEWED_CLOCK = new URL('./skewed-clock.ts', import.meta.url);
const FORGETFUL = new URL('./forgetful.ts', import.meta.url);
const REJOINS = /resends them at its next start/;
export const REMOVED = /was removed from the cluster/;

/** Starts a broker that forgets requests quickly, with this error in its clock. */
export async function startForgetful(broker: ClusterBroker, skewMs = 0): Promise<void> {
  const preload = `import '${FORGETFUL}'; import '${SKEWED_CLOCK}?ms=${skewMs}';`;
  await broker.start(`data:text/javascript,${encodeURIComponent(preload)}`);
  for (const edit of ['response cache', 'retention'])
    if (!broker.instance.output().includes(`forgetful: ${edit}`))
      throw new Error(`forgetful.ts no longer finds the ${edit} in the broker's code`);
}

export class Fleet {
  /** The brokers that random faults may hit, and that must serve in the end. */
  readonly members: ClusterBroker[] = [];
  readonly skews = new Map<ClusterBroker, number>();
  /** Every run of each broker. */
  readonly #runs = new Map<ClusterBroker, RunningInstance[]>();
  readonly #killed = new WeakSet<RunningInstance>();
  readonly #restarts = new Map<ClusterBroker, Promise<unknown>>();
  readonly #onWrong: (what: string) => void;

  constructor(running: readonly ClusterBroker[], onWrong: (what: string) => void) {
    this.#onWrong = onWrong;
    for (const broker of running) this.add(broker);
  }

  /** @param broker is running */
  add(broker: ClusterBroker): void {
    this.members.push(broker);
    this.#watch(broker);
  }

  drop(broker: ClusterBroker): void {
    this.members.splice(this.members.indexOf(broker), 1);
  }

  async kill(broker: ClusterBroker): Promise<void> {
    await this.#restarts.get(broker);
    this.#killed.add(broker.instance);
    await broker.kill();
  }

  async start(broker: ClusterBroker): Promise<void> {
    await startForgetful(broker, this.skews.get(broker));
    this.#watch(broker);
  }

  /** Sets a running broker's clock forward by more than the policy's `maxDoubt`. */
  async stepClock({ instance }: ClusterBroker): Promise<void> {
    process.kill(instance.pid, 'SIGUSR2');
    await instance.says(/the clock has stepped/);
  }

  /** Counts the matches of a global pattern in the output of all runs of one broker, or of all brokers. */
  count(pattern: RegExp, broker?: ClusterBroker): number {
    const runs = broker === undefined ? [...this.#runs.values()].flat() : (this.#runs.get(broker) ?? []);
    return runs.flatMap(({ output }) => output().match(pattern) ?? []).length;
  }

  lastWords(): string[] {
    return [...this.#runs.keys()].map(
      ({ origin, instance }) =>
        `${origin} said last:\n${instance.output().split('\n').slice(-12).join('\n')}`,
    );
  }

  /** Call it before the cluster is stopped. */
  async stopWatching(): Promise<void> {
    await Promise.all(this.#restarts.values());
    for (const { instance } of this.#runs.keys()) this.#killed.add(instance);
  }

  #watch(broker: ClusterBroker): void {
    const { instance, origin } = broker;
    this.#runs.set(broker, [...(this.#runs.get(broker) ?? []), instance]);
    void instance.ended.then((code) => {
      if (this.#killed.has(instance)) return;
      if (!this.members.includes(broker) && REMOVED.test(instance.output())) return;
      if (!REJOINS.test(instance.output())) return this.#onWrong(`${origin} has exited with ${code}`);
      const restart = this.start(broker).catch((error) => this.#onWrong(`${origin} cannot rejoin: ${error}`));
      this.#restarts.set(broker, restart);
    });
  }
}
