/** Runs one cluster under load through a fault schedule, and reports the result. */

import { setTimeout as pause } from 'node:timers/promises';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import type { Standby } from '../../fakes/cluster/postgres.ts';
import { Fleet, startForgetful } from './fleet.ts';
import { fullestWindow, KINDS, RULES, usesOf, violations } from './history.ts';
import { addRules, Load, PATIENCE_MS } from './load.ts';
import { lackingReuse, reuseReport } from './reuse.ts';
import { type BrokerFault, type DatabaseFault, schedule, zoneSchedule } from './schedule.ts';
import { WENT_ON, Zones } from './zones.ts';

const BROKERS = 3;
/** Between the requests of one client. A round with zones also starts new hosts and copies databases. */
const PAUSE_MS = 100;
const ZONES_PAUSE_MS = 600;
/** Two clocks that are this far off in opposite directions still agree within a minute. */
const LASTING_SKEW_MS = 20_000;
/** No injected fault justifies these errors. */
const NEVER = /^(INTERNAL|AUDIT_INCONSISTENT|REQUEST_INVALID)$/;
const NOTICED = /the shared database may have lost records/g;
/** Giving a member up exhausts the budgets and freezes the rules with guards, but leaves these. */
const RENEWING = ['plain', 'small', 'leased'] as const;

interface RoundSettings {
  readonly seed: number;
  readonly lengthMs: number;
  readonly standby: Standby;
  /** Receives the report line by line. */
  readonly say: (text: string) => void;
}

/** @returns the safety and liveness violations */
export async function runRound(settings: RoundSettings): Promise<string[]> {
  settings.say(`seed ${settings.seed}, ${BROKERS} brokers, ${settings.standby} standby`);
  await using cluster = await startCluster({
    brokers: BROKERS,
    standby: settings.standby,
    prepare: addRules,
  });
  for (const broker of cluster.brokers) {
    await broker.stop();
    await startForgetful(broker);
  }
  using load = await Load.open(cluster.brokers, settings.seed, settings.standby === 'synchronous');
  return await new Round(settings, cluster, load).run();
}

class Round {
  readonly #settings: RoundSettings;
  readonly #cluster: RunningCluster;
  readonly #load: Load;
  readonly #wrong: string[] = [];
  readonly #fleet: Fleet;
  /** Settles after the broker faults and undisturbed actions that have begun. */
  #turns: Promise<unknown> = Promise.resolve();

  constructor(settings: RoundSettings, cluster: RunningCluster, load: Load) {
    this.#settings = settings;
    this.#cluster = cluster;
    this.#load = load;
    this.#fleet = new Fleet(cluster.brokers, (what) => this.#wrong.push(what));
  }

  async run(): Promise<string[]> {
    const { seed, lengthMs, standby } = this.#settings;
    const hasZones = standby === 'quorum';
    const load = this.#load;
    const { brokers, database } = schedule(seed, lengthMs, BROKERS);
    const faults = Promise.all([
      this.#inTurn(brokers, (fault) => this.#exclusively(() => this.#befallBrokers(fault))),
      hasZones ? this.#loseZones() : this.#inTurn(database, (fault) => this.#befallDatabase(fault)),
      pause(lengthMs),
    ]).finally(() => load.stop());
    await Promise.all([
      faults,
      load
        .run(lengthMs, hasZones ? ZONES_PAUSE_MS : PAUSE_MS)
        .catch((error) => this.#wrong.push(String(error))),
    ]);
    let missing: readonly string[] = [];
    const isAllSigned = async (): Promise<boolean> => {
      missing = await load.probe(hasZones ? RENEWING : [...RENEWING, 'budget', 'monotonic', 'unique']);
      return missing.length === 0;
    };
    if (!(await this.#until(isAllSigned)))
      this.#wrong.push(`when all was mended, this was refused: ${missing.join('; ')}`);
    else if (!hasZones) await this.#refuseInCalm();
    await load.readCounters().catch((error) => this.#wrong.push(`the counters cannot be read: ${error}`));
    await this.#fleet.stopWatching();
    await load.readLogs().catch((error) => this.#wrong.push(`the logs cannot be read: ${error}`));
    const wrong = [...violations(load.history), ...this.#wrong, ...this.#lacking()];
    this.#settings.say(this.#report(wrong));
    return wrong;
  }

  /** While faults go on, most refusals may leave a write unacknowledged. These cannot, and so must spend nothing. */
  async #refuseInCalm(): Promise<void> {
    const load = this.#load;
    load.history.calmFrom = load.now;
    for (const { origin } of this.#fleet.members) await load.reuse.askUnapproved(origin);
    const stepped = this.#fleet.members.at(-1)!;
    await this.#fleet.stepClock(stepped);
    const isBusy = async () =>
      (await load.reuse.askUnapproved(stepped.origin)).every((reason) => reason === 'BUSY');
    if (!(await this.#until(isBusy))) this.#wrong.push('an uncertain clock refused no approval');
  }

  async #inTurn<T extends { atMs: number }>(
    faults: readonly T[],
    befall: (fault: T) => Promise<void>,
  ): Promise<void> {
    for (const fault of faults) {
      await pause(Math.max(0, this.#load.startedAt + fault.atMs - this.#load.now));
      if (this.#wrong.length > 0) return;
      try {
        await befall(fault);
      } catch (error) {
        this.#wrong.push(String(error));
      }
    }
  }

  /** Polls, because there is no notification. Stops early once the round has failed. */
  async #until(holds: () => boolean | Promise<boolean>): Promise<boolean> {
    for (const end = this.#load.now + PATIENCE_MS; this.#load.now < end; await pause(200)) {
      if (await holds()) return true;
      if (this.#wrong.length > 0) break;
    }
    return false;
  }

  async #require(failure: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    if (!(await this.#until(holds))) throw new Error(failure);
  }

  #exclusively<T>(action: () => Promise<T>): Promise<T> {
    const result = this.#turns.then(action);
    this.#turns = result.catch(() => undefined);
    return result;
  }

  #loseZones(): Promise<void> {
    const zones = new Zones({
      cluster: this.#cluster,
      fleet: this.#fleet,
      load: this.#load,
      require: (failure, holds) => this.#require(failure, holds),
      undisturbed: (action) => this.#exclusively(action),
      note: (what) => this.#note(what),
    });
    const faults = zoneSchedule(this.#settings.seed, BROKERS).map((fault) => ({ ...fault, atMs: 0 }));
    return this.#inTurn(faults, (fault) => zones.befall(fault));
  }

  #note(what: string): void {
    this.#settings.say(`${(this.#load.now / 1000).toFixed(1).padStart(7)} s  ${what}`);
  }

  async #befallBrokers({ what, brokers, forMs, skewMs }: BrokerFault): Promise<void> {
    const fleet = this.#fleet;
    const victims = fleet.members.filter((_, i) => brokers.includes(i));
    if (victims.length === 0) return;
    this.#note(
      `${what}${what === 'skew' ? ` by ${skewMs / 1000} s` : ''}: ${victims.map(({ origin }) => origin).join(' and ')}, for ${forMs} ms`,
    );
    const befall = async (broker: ClusterBroker): Promise<void> => {
      if (what === 'cut') broker.path.cut();
      else if (what === 'black hole') broker.path.blackHole();
      else await fleet.kill(broker);
      await pause(forMs);
      if (what === 'cut' || what === 'black hole') return broker.path.mend();
      if (what === 'skew') fleet.skews.set(broker, skewMs);
      await fleet.start(broker);
      if (what !== 'skew') return;
      // An outvoted broker signs no JWT. It must recover by itself once its clock is nearly right.
      await pause(forMs);
      await fleet.kill(broker);
      fleet.skews.set(broker, Math.sign(skewMs) * LASTING_SKEW_MS);
      await fleet.start(broker);
    };
    const ended = await Promise.allSettled(victims.map(befall));
    for (const one of ended) if (one.status === 'rejected') throw one.reason;
  }

  async #befallDatabase({ what, forMs }: DatabaseFault): Promise<void> {
    const { postgres } = this.#cluster;
    const head = async (): Promise<number> =>
      Number((await postgres.primary.query('SELECT version FROM lastmile.head()'))[0]?.['version']);
    const isLosing = what === 'restore' || this.#settings.standby === 'asynchronous';
    const backup = what === 'restore' ? await postgres.backup() : undefined;
    // Stopping a synchronous standby would block all spending.
    if (what === 'fail-over' && isLosing) await postgres.standby.stop();
    const kept = await head();
    await pause(forMs);
    await this.#require(`nothing is spent before the ${what}`, async () => (await head()) > kept);
    const before = this.#noticed();
    const absences = this.#fleet.count(WENT_ON);
    this.#note(isLosing ? `${what}, which loses ${(await head()) - kept} records or more` : what);
    await (backup === undefined ? postgres.promote() : postgres.restore(backup));
    const from = this.#load.now;
    // An absent member may rejoin from a snapshot, which already has the new timeline.
    const isNoticed = (): boolean =>
      this.#fleet.count(WENT_ON) > absences || this.#noticed().every((count, i) => count > before[i]!);
    await this.#require(`not every broker has noticed the ${what}`, isNoticed);
    // Wait for recovery: a broker that still suspects data loss would not report the next one.
    await this.#require(`not every broker spends again after the ${what}`, () =>
      this.#fleet.members.every(({ origin }) => this.#load.hasSigned(origin, 'unique', from)),
    );
    this.#note(`all have noticed the ${what}, and spend again`);
  }

  #noticed(): number[] {
    return this.#cluster.brokers.map((broker) => this.#fleet.count(NOTICED, broker));
  }

  /** A history with too few signatures, or no exhausted limit, proves nothing. */
  *#lacking(): Iterable<string> {
    const { history } = this.#load;
    for (const kind of KINDS)
      if (usesOf(history, kind).length === 0) yield `nothing of kind ${kind} was signed`;
    if (!history.tries.some(({ kind, refusal }) => kind === 'budget' && refusal === 'RATE_LIMITED'))
      yield 'no budget was used up';
    if (!history.freezes.some(({ confirmed }) => confirmed.length > 1)) yield 'no freeze was confirmed';
    yield* lackingReuse(history);
    const unjustified = history.tries
      .filter(
        ({ refusal = '', isAltered }) => NEVER.test(refusal) && !(isAltered && refusal === 'REQUEST_INVALID'),
      )
      .map(
        ({ kind, operation = '', refusal, message }) =>
          `${kind} ${operation} was refused with ${refusal}: ${message}`,
      );
    yield* new Set(unjustified);
  }

  #report(wrong: readonly string[]): string {
    const { history } = this.#load;
    const kinds = KINDS.map((kind) => {
      const refusals = Map.groupBy(
        history.tries.flatMap((one) =>
          one.kind === kind && one.operation === undefined ? (one.refusal ?? []) : [],
        ),
        (reason) => reason,
      );
      const refused = [...refusals].map(([reason, { length }]) => `${length} ${reason}`).sort();
      return `  ${kind.padEnd(10)}${String(usesOf(history, kind).length).padStart(6)} signed; ${refused.join(', ')}`;
    });
    const windows = (['leased', 'small'] as const).map(
      (kind) => `${fullestWindow(usesOf(history, kind), RULES[kind].perMs)} of ${RULES[kind].max} (${kind})`,
    );
    const lastWords = this.#fleet.lastWords();
    return [
      ...kinds,
      ...reuseReport(history),
      `  ${history.tries.length} tries, ${history.voted.size} approvals, ${history.freezes.length} freezes; fullest windows: ${windows.join(', ')}`,
      ...(wrong.length === 0 ? ['  all holds'] : [...wrong.map((what) => `  WRONG: ${what}`), ...lastWords]),
    ].join('\n');
  }
}
