/** Collects the alarms from their sources, for `status`, the metrics and the startup banner. */

import { pausedMs } from '../../../hsm-adapters/processes/pauses.ts';
import { messageOf } from '../../base/unknown.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { withCauses } from '../../common/alarms/causes.ts';
import { waitAtMost } from '../process/timeout.ts';
import { RepairedEffects } from './repaired-effects.ts';

type Alarms = readonly Alarm[];

export interface AlarmSources {
  /** These answer from memory. Each key completes "the alarms about …". */
  readonly quick: Readonly<Record<string, () => Alarms>>;
  /** These read a disk or the state. */
  readonly slow: Readonly<Record<string, () => Promise<Alarms>>>;
  /** These read a few local files synchronously. A scrape treats them as slow. */
  readonly local: Readonly<Record<string, () => Alarms>>;
  /** Each resolves once a quick source has loaded what it knew before the start. */
  readonly loading: Readonly<Record<string, () => Promise<unknown>>>;
  /** When this changes, the answers of the slow sources are outdated. */
  readonly version: () => string;
  readonly accept: (alarms: Alarms) => Alarms;
  readonly steadyNow: () => number;
}

const REFRESH_MS = 30_000;
const SCRAPE_WAIT_MS = 1_000;
const HUNG_MS = 20_000;
const NO_ANSWER = 'the check has not finished in time';

/** A source that throws or hangs keeps its last alarms and raises one more, so its failure turns nothing green. */
export class AlarmCollector {
  readonly #sources: AlarmSources;
  readonly #quick: readonly (() => Alarms)[];
  readonly #local: readonly (() => Alarms)[];
  readonly #slow: readonly SlowCheck[];
  readonly #loading: readonly SlowCheck[];
  readonly #repaired = new RepairedEffects();
  /** The IDs of the quick sources' alarms at the last scrape. */
  #quickIds = '';

  constructor(sources: AlarmSources) {
    this.#sources = sources;
    this.#quick = Object.entries(sources.quick).map(([name, read]) => quickCheck(name, read));
    this.#local = Object.entries(sources.local).map(([name, read]) => quickCheck(name, read));
    const version = (): string => `${sources.version()} ${this.#quickIds}`;
    this.#slow = Object.entries({ ...sources.local, ...sources.slow }).map(
      ([name, read]) => new SlowCheck(name, async () => read(), { ...sources, version }),
    );
    this.#loading = Object.entries(sources.loading).map(
      ([name, load]) => new SlowCheck(name, () => load().then(() => []), sources),
    );
  }

  /** Omits the slow sources. */
  immediate(): Alarms {
    return this.#with(this.#local.map((check) => check()));
  }

  /** Reads every source anew, and waits at most `limitMs`. */
  async current(limitMs: number): Promise<Alarms> {
    const checks = [...this.#loading, ...this.#slow];
    return this.#with(await Promise.all(checks.map((check) => check.current(Math.min(limitMs, HUNG_MS)))));
  }

  /**
   * Reuses the slow sources' answers for 30 seconds. These are never older than what `current` last returned.
   * A change in the quick alarms outdates them, because a failed write must not page before the full disk that caused it.
   */
  async recent(): Promise<Alarms> {
    const quick = this.#quickAlarms();
    this.#quickIds = [...new Set(quick.map(({ id }) => id))].join();
    return this.#with(await Promise.all(this.#slow.map((check) => check.recent())), quick);
  }

  /** Returns one slow source's part of `recent`. */
  async recentOf(source: string): Promise<Alarms> {
    const check = this.#slow.find(({ name }) => name === source);
    if (check === undefined) throw new TypeError(`${source} is not a slow source of alarms`);
    return await check.recent();
  }

  #quickAlarms(): Alarms {
    return this.#quick.flatMap((check) => check());
  }

  #with(slow: readonly Alarms[], quick: Alarms = this.#quickAlarms()): Alarms {
    return this.#repaired.omit(withCauses(this.#sources.accept([...quick, ...slow.flat()])));
  }
}

function quickCheck(name: string, read: () => Alarms): () => Alarms {
  let found: Alarms = [];
  return () => {
    try {
      found = read();
      return found;
    } catch (error) {
      return [...found, checkFailed(name, messageOf(error))];
    }
  };
}

/** Runs one read at a time, because a read of a hung disk occupies a thread. */
class SlowCheck {
  readonly name: string;
  readonly #read: () => Promise<Alarms>;
  readonly #sources: AlarmSources;
  #found: Alarms = [];
  #problem: string | undefined = NO_ANSWER;
  #started = { at: -Infinity, pausedMs: 0, version: '' };
  #running: Promise<void> | undefined;
  #queued: Promise<void> | undefined;

  constructor(name: string, read: () => Promise<Alarms>, sources: AlarmSources) {
    this.name = name;
    this.#read = read;
    this.#sources = sources;
  }

  async current(limitMs: number): Promise<Alarms> {
    const finished = this.#runAnew().then(() => true);
    if (!(await waitAtMost(limitMs, finished))) this.#problem = NO_ANSWER;
    return this.#alarms();
  }

  async recent(): Promise<Alarms> {
    const age = this.#sources.steadyNow() - this.#started.at;
    if (this.#running !== undefined) {
      const ranMs = age - (pausedMs() - this.#started.pausedMs);
      if (ranMs >= HUNG_MS) this.#problem = NO_ANSWER;
      if (age < SCRAPE_WAIT_MS) await waitAtMost(SCRAPE_WAIT_MS - age, this.#running);
    } else if (age >= REFRESH_MS || this.#started.version !== this.#sources.version()) {
      await waitAtMost(SCRAPE_WAIT_MS, this.#run());
    }
    return this.#alarms();
  }

  #alarms(): Alarms {
    if (this.#problem === undefined) return this.#found;
    return [...this.#found, checkFailed(this.name, this.#problem)];
  }

  /** A read that is under way may have missed the caller's last change, so another follows it. */
  #runAnew(): Promise<void> {
    if (this.#running === undefined) return this.#run();
    this.#queued ??= this.#running.then(() => {
      this.#queued = undefined;
      return this.#run();
    });
    return this.#queued;
  }

  #run(): Promise<void> {
    this.#running ??= this.#refresh().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #refresh(): Promise<void> {
    try {
      this.#started = {
        at: this.#sources.steadyNow(),
        pausedMs: pausedMs(),
        version: this.#sources.version(),
      };
      this.#found = await this.#read();
      this.#problem = undefined;
    } catch (error) {
      this.#problem = messageOf(error);
    }
  }
}

function checkFailed(name: string, why: string): Alarm {
  return alarm('alarm-check-failed', {
    about: [name],
    summary: `the alarms about ${name} may be missing or outdated: ${why}`,
    remedy: [{ page: 'docs/runbooks/alerts.md#an-alarm-check-fails' }],
  });
}
