/**
 * Judges the shared database by whether this broker's writes succeed, and by how long they take.
 *
 * The verdict is only reported. It refuses no call, because a slow database still serves and a freeze must be tried.
 */

import { afterRunning } from '../../../../hsm-adapters/processes/pauses.ts';
import { type DatabaseTrouble, STALE_REPLICA_MS } from '../cluster.ts';
import { type Journal, JournalError, type JournalPoll } from '../journal.ts';
import { LIVE_MS } from './peers.ts';

/** The loop makes up to four calls between two fresh views, so slower calls leave the replica over two seconds old. */
const SLOW_MS = 500;
/** Applies while the alarm is raised, so that a latency near `SLOW_MS` does not raise it again and again. */
const STILL_SLOW_MS = 400;
/** This many bad calls are a trouble, unless `FORGIVEN_MS` of good calls lie between two of them. */
const STRIKES = 3;
const FORGIVEN_MS = 5000;
/** How long calls must be good to end a trouble. The other members have as long to send a heartbeat again. */
const RECOVERY_MS = 10_000;
/** Only requests cause commits, so a trouble with commits ends after this long without one. */
const IDLE_MS = 120_000;
/** Calls that are slow too rarely to be a trouble must not hide a lost member for longer than this. */
const MAX_EXCUSE_MS = 60_000;

const SLOW: DatabaseTrouble = {
  condition: 'slow',
  problem: `the shared database is slow: this broker's calls have repeatedly taken over ${SLOW_MS} ms`,
};
const LATE: DatabaseTrouble = {
  condition: 'slow',
  problem: `the shared database is slow: a call has taken over ${SLOW_MS} ms, and left the replica stale`,
};
const SLOW_COMMITS: DatabaseTrouble = {
  condition: 'slow',
  problem: `the shared database is slow: commits have repeatedly taken over ${SLOW_MS} ms, although heartbeats are quick`,
};

/** Counts bad calls until good ones have lasted for a while. All times are monotonic milliseconds. */
class Strikes {
  #count = 0;
  #last: DatabaseTrouble | undefined;
  #goodSince = Number.POSITIVE_INFINITY;
  lastAt = Number.NEGATIVE_INFINITY;

  /** @param began when the call began, because the time that it hung was not good */
  bad(trouble: DatabaseTrouble, began: number, ended: number): void {
    this.#count = this.#countAt(began) + 1;
    this.#last = trouble;
    this.#goodSince = Number.POSITIVE_INFINITY;
    this.lastAt = ended;
  }

  good(at: number): void {
    this.#goodSince = Math.min(this.#goodSince, at);
  }

  clear(): void {
    this.#count = 0;
  }

  troubleAt(at: number): DatabaseTrouble | undefined {
    return this.#countAt(at) >= STRIKES ? this.#last : undefined;
  }

  #countAt(at: number): number {
    if (at - this.lastAt >= IDLE_MS) return 0;
    const neededMs = this.#count >= STRIKES ? RECOVERY_MS : FORGIVEN_MS;
    return at - this.#goodSince >= neededMs ? 0 : this.#count;
  }
}

/** Passes the sync loop's calls to the journal, and times them. */
export class DatabaseHealth implements Pick<Journal, 'poll' | 'append' | 'beat' | 'rewrite'> {
  readonly #journal: Journal;
  readonly #now: () => number;
  /** Polls, heartbeats and failures. Heartbeats keep this verdict current. */
  readonly #calls = new Strikes();
  /** Appends, which alone wait for the journal's lock and for a standby. */
  readonly #commits = new Strikes();
  #failure: DatabaseTrouble | undefined;
  #isBeatSlow = false;
  #hasStandby = false;
  #suspectsStandby = false;
  /** When the last quick heartbeat before the latest bad calls was written. */
  #workedAt = Number.NEGATIVE_INFINITY;
  #disturbedAt = Number.NEGATIVE_INFINITY;
  /** The last bad call that was part of a trouble. */
  #troubledAt = Number.NEGATIVE_INFINITY;
  #fullAt = Number.NEGATIVE_INFINITY;
  /** When the last slow call ended. Infinite while one runs. */
  #slowUntil = Number.NEGATIVE_INFINITY;

  /** @param now returns monotonic milliseconds */
  constructor(journal: Journal, now: () => number) {
    this.#journal = journal;
    this.#now = now;
  }

  /** See `Cluster.databaseTrouble`. */
  get trouble(): DatabaseTrouble | undefined {
    const now = this.#now();
    return this.#failure ?? this.#commits.troubleAt(now) ?? this.#calls.troubleAt(now);
  }

  /** One slow call is no trouble, unless it leaves the replica stale. That effect must not stand without its cause. */
  explainAge(viewAgeMs: number): DatabaseTrouble | undefined {
    const wasSlow = this.#now() - this.#slowUntil < STALE_REPLICA_MS;
    return wasSlow && viewAgeMs >= STALE_REPLICA_MS ? LATE : undefined;
  }

  /** See `Cluster.excusedSilenceMs`. */
  get excusedSilenceMs(): number {
    const now = this.#now();
    if (now - this.#disturbedAt >= RECOVERY_MS) return 0;
    const silenceMs = now - this.#workedAt + LIVE_MS;
    return now - this.#troubledAt < MAX_EXCUSE_MS ? silenceMs : Math.min(silenceMs, MAX_EXCUSE_MS);
  }

  /** See `Cluster.isDatabaseFull`. */
  get isFull(): boolean {
    return this.#now() - this.#fullAt < RECOVERY_MS;
  }

  /** The failure lasts until `recovered`. A successful read does not end it. */
  failed({ message, condition }: JournalError): void {
    const now = this.#now();
    if (this.#failure === undefined) {
      const problem = `this broker's calls have failed repeatedly, most recently because ${message}`;
      this.#calls.bad({ condition, problem }, now, now);
    }
    this.#failure = { condition, problem: message, isFailing: true };
    this.#disturbedAt = now;
    this.#troubledAt = now;
  }

  /** Call it once a heartbeat and all pending records have been written. */
  recovered(): void {
    this.#failure = undefined;
  }

  async poll(fromVersion: number): Promise<JournalPoll> {
    using call = this.#time();
    const poll = await this.#journal.poll(fromVersion);
    if (call.isSlow) this.#strike(this.#calls, SLOW, call.began);
    const now = this.#now();
    this.#hasStandby = poll.durability !== 'single';
    if (poll.lacksConnections === true) this.#fullAt = now;
    // A standby that stays away is no longer slow, and has its own alarm.
    if (poll.durability === 'standby-away' && now - this.#commits.lastAt >= RECOVERY_MS) {
      this.#commits.clear();
    }
    return poll;
  }

  async beat(...parameters: Parameters<Journal['beat']>): Promise<void> {
    using call = this.#time();
    await this.#journal.beat(...parameters);
    this.#isBeatSlow = call.isSlow;
    if (call.isSlow) return this.#strike(this.#calls, SLOW, call.began);
    const now = this.#now();
    this.#calls.good(now);
    if (now - this.#disturbedAt >= RECOVERY_MS) this.#workedAt = now;
  }

  async append(appending: Parameters<Journal['append']>[0]): ReturnType<Journal['append']> {
    using call = this.#time();
    const waitsForStandby = appending.waitsForStandby && this.#hasStandby;
    try {
      const page = await this.#journal.append(appending);
      if (call.isSlow) this.#slowCommit(call.began, waitsForStandby);
      else if (waitsForStandby || !this.#suspectsStandby) this.#commits.good(this.#now());
      return page;
    } catch (error) {
      const hasTimedOut = error instanceof JournalError && error.condition === 'slow';
      if (hasTimedOut) this.#slowCommit(call.began, waitsForStandby);
      throw error;
    }
  }

  rewrite(rewriting: Parameters<Journal['rewrite']>[0]): Promise<void> {
    return this.#journal.rewrite(rewriting);
  }

  #slowCommit(began: number, waitsForStandby: boolean): void {
    // If everything is slow, the heartbeats show the end of it, even if no further commit is made.
    if (this.#isBeatSlow) {
      this.#strike(this.#calls, SLOW, began);
      return;
    }
    this.#suspectsStandby = waitsForStandby;
    this.#strike(this.#commits, SLOW_COMMITS, began);
  }

  #strike(strikes: Strikes, trouble: DatabaseTrouble, began: number): void {
    this.#disturbedAt = this.#now();
    strikes.bad(trouble, began, this.#disturbedAt);
    if (this.trouble !== undefined) this.#troubledAt = this.#disturbedAt;
  }

  /** Uses a deferred timer, so that a stall of this process, during which the response arrived, is not counted. */
  #time(): Disposable & { readonly began: number; readonly isSlow: boolean } {
    let hasEnded = false;
    const end = (): void => {
      cancel();
      hasEnded = true;
      if (call.isSlow) this.#slowUntil = this.#now();
    };
    const call = { began: this.#now(), isSlow: false, [Symbol.dispose]: end };
    const markSlow = (): void => {
      if (hasEnded) return;
      call.isSlow = true;
      this.#slowUntil = Number.POSITIVE_INFINITY;
    };
    const limitMs = this.trouble?.condition === 'slow' ? STILL_SLOW_MS : SLOW_MS;
    const cancel = afterRunning(limitMs, () => setImmediate(markSlow));
    return call;
  }
}
