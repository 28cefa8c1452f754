/** The broker's clock, which tracks the time and decides what that time is good for. */

import { existsSync } from 'node:fs';
import { lastmile } from '../../base/command-hint.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { MAX_CLOCK_OFFSET_MS } from '../../common/clock-majority.ts';
import { Failure } from '../../common/errors/failure.ts';
import { formatSpan } from '../../common/format-span.ts';
import { outvotedAlarm, steppedAlarm, uncertaintyAlarms } from './clock-alarms.ts';
import { MAX_DOWNTIME_MS, type TimeSpan, totalMs, UnseenTime } from './unseen-time.ts';

/** The operating system's synchronisation status. `unknown` adds no uncertainty, because many machines report none. */
export type Synchronisation = 'synchronised' | 'unsynchronised' | 'unknown';

export type ClockEvent =
  /** The wall clock moved relative to the monotonic clock. `byMs` is negative for a backward jump. */
  | { readonly kind: 'jump'; readonly byMs: number }
  /** At startup, the wall clock was earlier than the last audit entry. */
  | { readonly kind: 'behind-the-log'; readonly byMs: number }
  /** The broker moved its time forward to a wall clock that had stepped and then stayed steady. */
  | { readonly kind: 'adopted'; readonly byMs: number }
  /** At startup, the wall clock included long downtime, or a step that the last process had not adopted. */
  | { readonly kind: 'unseen'; readonly byMs: number }
  /** A majority of the cluster disagrees with the wall clock, which is `byMs` ahead. */
  | { readonly kind: 'outvoted'; readonly byMs: number }
  /** The broker moved its time to a wall clock that a majority of the cluster confirmed. */
  | { readonly kind: 'confirmed'; readonly byMs: number }
  | { readonly kind: 'unsynchronised' }
  | { readonly kind: 'synchronised' }
  /** The clocks have agreed for long enough, or an operator has accepted the wall clock. */
  | { readonly kind: 'doubt-over'; readonly because: 'agreement' | 'operator' };

/** What the members of a cluster say about this broker's wall clock. */
export type ClockVerdict =
  /** It is over a minute from an agreeing majority. It is only `suspected` until their heartbeats prove to be fresh. */
  | { readonly kind: 'outvoted' | 'suspected'; readonly aheadMs: number }
  /** A majority agrees with it, and has at most this much unseen time. */
  | { readonly kind: 'confirmed'; readonly unseenMs: number }
  /** The cluster is too small to vote, or the majority that agrees has stepped too. */
  | { readonly kind: 'unopposed' }
  /** No majority is heard, so an earlier `outvoted` stands. */
  | { readonly kind: 'undecided' };

/** What one process leaves for the next, in whole milliseconds. */
export interface ClockRecord {
  /** The broker's time when the record was made. */
  readonly seenAt: number;
  /** `steadyNow` at that moment. Defaults to `seenAt`. */
  readonly steadyAt?: number;
  readonly unseenMs: number;
  /** When that time went unseen. In a file without it, the time counts as just before `seenAt`. */
  readonly unseenSpans?: readonly TimeSpan[] | undefined;
  /** The downtime that was too short to count as unseen. */
  readonly stoppedSpans?: readonly TimeSpan[] | undefined;
  /** The sum of the steps adopted since the last `accept`. */
  readonly adoptedMs: number;
  /** A forward step that was not adopted. The next process starts with it. */
  readonly pendingMs: number;
  /** Present while the clock is outvoted: how far `seenAt` was ahead of the majority. */
  readonly outvotedByMs?: number | undefined;
}

export interface BrokerClockOptions {
  readonly record?: ClockRecord | undefined;
  /** Lifts the limit on adopted steps, and trusts an unsynchronised clock, as an offline laptop has. */
  readonly isDevelopment?: boolean | undefined;
  /** The time of the last audit entry. If the clock is earlier, it is wrong now or was wrong then. */
  readonly lastEntryTimeMs?: number | undefined;
  readonly onEvent: (event: ClockEvent) => void;
  /** Returns the wall clock in Unix milliseconds. */
  readonly wallMs?: (() => number) | undefined;
  /** Returns monotonic milliseconds from an arbitrary origin. */
  readonly monotonicMs?: (() => number) | undefined;
  readonly synchronisation?: (() => Synchronisation) | undefined;
  /** Differences up to this count as measurement noise and not as jumps. Defaults to 20 ms. */
  readonly toleranceMs?: number | undefined;
  /** How long the clocks must agree before past jumps are forgotten. Defaults to 10 minutes. */
  readonly settleMs?: number | undefined;
}

const SYNC_POLL_MS = 10_000;
/** How long reading both clocks may take. It is well below the tolerance for jumps. */
const MAX_READING_MS = 2;
const MAX_READ_ATTEMPTS = 5;
/** How long the wall clock must run without a jump before a step is adopted. */
const STEADY_MS = 60_000;
const MAX_ADOPTED_MS = 86_400_000;
/** How long after startup a backward step can count as the correction of a clock that booted fast. */
const BOOT_CORRECTION_MS = 3_600_000;

/**
 * Keeps time as the wall clock at startup plus the monotonic time since, so that setting the wall clock opens no time
 * window and resets no limit. NTP adjusts the rate of both clocks. Each purpose has its own reading:
 *
 *     dated signatures          `now`, unless `datingFailure` refuses
 *     windows and approvals     `now` with `uncertaintyMs`
 *     rate limit windows        `steadyNow`
 *     calendar limits           `now` with `uncertaintyMs` and `unseenMs`
 *     evidence and credentials  `identityNow`
 *     waiting periods           `earliestNow` with `stoppedMs`
 *     irreversible work         `earliestNow`
 *
 * `uncertaintyMs` reports the uncertainty, which has four sources:
 *
 * - The wall clock's current offset, and the sum of all jumps since the clocks last agreed. A jump counts even if
 *   another undoes it.
 * - How far the startup time was behind the last audit entry, since one of the two was wrong.
 * - An operating system that reports an unsynchronised clock. The uncertainty is then Infinity.
 * - A majority of the cluster that has outvoted the clock. The uncertainty is Infinity until a majority agrees again.
 *
 * Jumps are forgotten once the clocks have agreed for `settleMs` and the time has passed the last audit entry, or when
 * an operator calls `accept`. Resuming a suspended machine looks like a jump, because the monotonic clock stood still.
 * A steady forward step is therefore adopted, but it stays in the uncertainty and the unseen time until `accept`.
 *
 * Call `observe` every second. Two jumps that cancel out between calls go unnoticed, which is harmless because no
 * decision was made between them.
 */
export class BrokerClock {
  readonly #wallMs: () => number;
  readonly #monotonicMs: () => number;
  readonly #synchronisation: () => Synchronisation;
  readonly #onEvent: (event: ClockEvent) => void;
  readonly #toleranceMs: number;
  readonly #settleMs: number;
  readonly #lastEntryTimeMs: number;
  /** Offsets from the monotonic clock to `now` and `steadyNow`. */
  #offsetMs: number;
  readonly #steadyOffsetMs: number;
  /** The wall clock minus `now`, as last observed. */
  #driftMs = 0;
  #jumpedMs = 0;
  /** The monotonic time of the last jump. */
  #jumpedAt = 0;
  readonly #unseen: UnseenTime;
  readonly #stopped: UnseenTime;
  readonly #maxAdoptedMs: number;
  #adoptedMs = 0;
  /** The part of `#adoptedMs` that this process adopted. Agreement does not end it, because adoption caused that. */
  #adoptedDoubtMs = 0;
  /** How far the startup time was after the last record. A clock that booted fast is wrong by at most this. */
  #downtimeMs = 0;
  readonly #startedAt: number;
  /** The value of `now` just after it last moved to the wall clock. */
  #movedTo: number | undefined;
  /** The monotonic time since which the clocks have agreed. Undefined while they disagree. */
  #agreesSince: number | undefined;
  #isUnsynchronised = false;
  #verdict: (wallMs: number) => ClockVerdict = () => ({ kind: 'unopposed' });
  /** Set while the cluster disagrees. `byMs` is how far `now` is ahead of the majority. */
  #outvoted: { readonly byMs: number; readonly isProven: boolean } | undefined;
  #pollAt = Number.NEGATIVE_INFINITY;
  readonly #confirmedListeners: (() => void)[] = [];

  constructor(options: BrokerClockOptions) {
    this.#wallMs = options.wallMs ?? Date.now;
    this.#monotonicMs = options.monotonicMs ?? (() => performance.now());
    const synchronisation = options.synchronisation ?? (() => timesyncdSynchronisation());
    this.#synchronisation = options.isDevelopment === true ? () => 'unknown' : synchronisation;
    this.#onEvent = options.onEvent;
    this.#toleranceMs = options.toleranceMs ?? 20;
    this.#settleMs = options.settleMs ?? 600_000;
    const { wall, monotonic } = this.#readBoth();
    const { record, lastEntryTimeMs = Number.NEGATIVE_INFINITY } = options;
    // This start has already written entries by the wall clock, so only the record can show that it is behind.
    this.#lastEntryTimeMs =
      record === undefined ? lastEntryTimeMs : Math.max(lastEntryTimeMs, record.seenAt - record.unseenMs);
    this.#offsetMs = wall - monotonic;
    this.#startedAt = wall;
    // Limits resume no earlier than the last audit entry, so that past usage never lies in the future. Unseen
    // time is left out, or one start with a date far ahead would empty every window at the next start too.
    const lastSeenEntryMs = lastEntryTimeMs - (record?.unseenMs ?? 0);
    this.#steadyOffsetMs = Math.max(wall, lastSeenEntryMs) - monotonic;
    this.#maxAdoptedMs = options.isDevelopment === true ? Number.POSITIVE_INFINITY : MAX_ADOPTED_MS;
    this.#unseen = new UnseenTime(record?.unseenSpans);
    this.#stopped = new UnseenTime(record?.stoppedSpans);
    if (record !== undefined) this.#resume(record, wall);
    if (record?.outvotedByMs !== undefined) this.#outvoted = { byMs: record.outvotedByMs, isProven: true };
    this.#agreesSince = monotonic;
    const behindMs = this.#lastEntryTimeMs - wall;
    if (behindMs > this.#toleranceMs) {
      this.#jumpedMs = behindMs;
      this.#onEvent({ kind: 'behind-the-log', byMs: behindMs });
    }
    this.observe();
  }

  #resume({ seenAt, unseenMs, unseenSpans, adoptedMs, pendingMs }: ClockRecord, wall: number): void {
    if (unseenSpans === undefined) this.#unseen.add(unseenMs, seenAt);
    const gapMs = Math.round(wall - seenAt);
    // A negative gap takes back unseen time: the date that was ahead has been corrected.
    const byMs = gapMs > MAX_DOWNTIME_MS ? gapMs : Math.min(gapMs, pendingMs);
    this.#unseen.add(byMs, seenAt + byMs);
    this.#stopped.add(gapMs - byMs, seenAt + gapMs);
    this.#adoptedMs = adoptedMs;
    this.#downtimeMs = Math.max(0, gapMs);
    if (byMs > 0) this.#onEvent({ kind: 'unseen', byMs });
  }

  record(): ClockRecord {
    const pendingMs = Math.max(0, this.offsetMs());
    return {
      seenAt: this.now(),
      steadyAt: Math.floor(this.steadyNow()),
      unseenMs: this.unseenMs(),
      unseenSpans: this.#unseen.spans,
      stoppedSpans: this.#stopped.spans,
      adoptedMs: this.#adoptedMs,
      pendingMs,
      outvotedByMs: this.#outvoted?.isProven === true ? this.#outvoted.byMs : undefined,
    };
  }

  /** Returns whole Unix milliseconds, for time windows and dates. Only `accept` and a majority move it back. */
  now(): number {
    return Math.floor(this.#offsetMs + this.#monotonicMs());
  }

  /** Returns the time for limits. It never jumps or goes backwards within a process, even after `accept`. */
  steadyNow(): number {
    return this.#steadyOffsetMs + this.#monotonicMs();
  }

  /**
   * Returns the uncertainty of `now` in milliseconds, or Infinity if the clock is unsynchronised or outvoted.
   * @param since leaves out the steps that were adopted before this period began
   */
  uncertaintyMs(since?: TimeSpan): number {
    this.observe();
    if (this.#isUnsynchronised || this.#outvoted !== undefined) return Number.POSITIVE_INFINITY;
    const differs = Math.abs(this.#driftMs);
    const adoptedMs =
      since === undefined ? this.#adoptedDoubtMs : Math.min(this.#adoptedDoubtMs, this.unseenMs(since));
    return adoptedMs + Math.ceil(Math.max(this.#jumpedMs, differs > this.#toleranceMs ? differs : 0));
  }

  /**
   * Returns how much of the time up to `now` the broker has not seen pass. Waiting does not reduce it.
   * @param since leaves out the time before this period began
   */
  unseenMs(since?: TimeSpan): number {
    return since === undefined ? totalMs(this.#unseen.spans) : this.#unseen.since(since);
  }

  /** Returns the downtime since a time that `unseenMs` omits. A start with a fast clock looks the same. */
  stoppedMs(since: number): number {
    return this.#stopped.within({ startsAt: since, endsAt: this.now() });
  }

  /** Returns the time that irreversible work must use, or -Infinity if the clock is unsynchronised or outvoted. */
  earliestNow(): number {
    const uncertaintyMs = this.uncertaintyMs();
    // Each is a bound on how far `now` is ahead, and one step appears in both.
    return this.now() - Math.max(uncertaintyMs, this.unseenMs());
  }

  /** While the clock is outvoted, returns how far `now` is ahead of the majority. */
  outvotedByMs(): number | undefined {
    return this.#outvoted?.byMs;
  }

  /** Returns the system's time minus the broker's, or 0 if the difference is only noise. */
  offsetMs(): number {
    this.observe();
    return Math.abs(this.#driftMs) > this.#toleranceMs ? Math.round(this.#driftMs) : 0;
  }

  /**
   * Returns the time for evidence and credentials. It follows a stepped wall clock at once, so that fresh evidence
   * stays valid. It follows it back only soon after startup, and as far as a clock that booted fast can explain.
   */
  identityNow(): number {
    const offsetMs = this.offsetMs();
    if (Math.abs(offsetMs) <= MAX_CLOCK_OFFSET_MS) return this.now();
    return offsetMs > 0 || this.#isBootCorrected() ? this.now() + offsetMs : this.now();
  }

  /** Returns a lower bound on `identityNow`. Records that prevent replays must be kept from this time on. */
  earliestIdentityNow(): number {
    return this.now() - this.#downtimeMs;
  }

  /** True if `identityNow` has gone back before an expiry that passed in this process. That expiry is final. */
  staysExpired(expiresAt: number): boolean {
    return this.#isBootCorrected() && this.#startedAt <= expiresAt && expiresAt <= this.now();
  }

  #isBootCorrected(): boolean {
    const backMs = -this.#driftMs;
    if (backMs <= MAX_CLOCK_OFFSET_MS) return false;
    if (backMs > this.#downtimeMs) return false;
    // Every credential that this process issued before the step must lie in the future, where it is refused.
    return this.now() - backMs < this.#startedAt - MAX_CLOCK_OFFSET_MS;
  }

  /** Returns the retryable refusal of a dated signature, or undefined if `now` is good for one. */
  datingFailure(): Failure | undefined {
    const offsetMs = this.offsetMs();
    if (this.#outvoted !== undefined) return outvotedFailure(this.#outvoted.byMs, offsetMs);
    if (Math.abs(offsetMs) <= MAX_CLOCK_OFFSET_MS) return undefined;
    const problem = describeStep(offsetMs);
    if (this.#isAdoptable()) {
      return new Failure('BUSY', `${problem}: the broker recovers by itself after a steady minute`, {
        because: 'clock-uncertain',
        metadata: { clock: 'adopting' },
      });
    }
    const accept = lastmile`clock accept --reason '…'`;
    return new Failure('BUSY', `${problem}: an operator must check the system time and run ${accept}`, {
      because: 'clock-uncertain',
      metadata: { clock: 'needs-accept' },
    });
  }

  /** True if `now` has moved since content was dated, and the content has expired or now lies in the future. */
  isMisdated(datedAt: number, expiresAt: number): boolean {
    if (this.#movedTo === undefined) return false;
    if (datedAt > this.now() + MAX_CLOCK_OFFSET_MS) return true;
    return datedAt < this.#movedTo && expiresAt <= this.now();
  }

  alarms(): Alarm[] {
    const uncertain = uncertaintyAlarms(this.uncertaintyMs(), this.unseenMs());
    if (this.datingFailure() === undefined) return uncertain;
    const offsetMs = this.offsetMs();
    if (this.#outvoted !== undefined) {
      return [outvotedAlarm(describeOutvoted(this.#outvoted.byMs, offsetMs))];
    }
    const steadyAt = Math.ceil(this.#offsetMs + this.#driftMs + this.#jumpedAt + STEADY_MS);
    return [steppedAlarm(describeStep(offsetMs), this.#isAdoptable() ? steadyAt : undefined), ...uncertain];
  }

  observe(): void {
    const { wall, monotonic } = this.#readBoth();
    const drift = wall - (this.#offsetMs + monotonic);
    if (!Number.isFinite(drift)) throw new TypeError('a clock returned a non-finite time');
    if (this.#offsetMs + monotonic - this.#startedAt > BOOT_CORRECTION_MS && !this.#isBootCorrected()) {
      this.#downtimeMs = 0;
    }
    const byMs = drift - this.#driftMs;
    if (Math.abs(byMs) > this.#toleranceMs) {
      // Smaller steps do not update the drift, so they accumulate until they count as a jump.
      this.#driftMs = drift;
      this.#jumpedMs += Math.abs(byMs);
      this.#jumpedAt = monotonic;
      this.#onEvent({ kind: 'jump', byMs });
    }
    this.#settle(drift, monotonic);
    if (this.#isAdoptable() && monotonic - this.#jumpedAt >= STEADY_MS) this.#adopt();
    this.#pollSynchronisation(monotonic);
  }

  /** Adopts the current wall clock, on an operator's confirmation. A majority that is heard can still outvote it. */
  accept(): void {
    this.observe();
    this.#trustWallClock();
    this.#unseen.limitTo(0);
    this.#stopped.limitTo(0);
    this.#onEvent({ kind: 'doubt-over', because: 'operator' });
    this.compare();
  }

  /** See `ScheduleClock`. */
  onConfirmed(listener: () => void): void {
    this.#confirmedListeners.push(listener);
  }

  /** Sets where `compare` gets the cluster's verdict. */
  follow(verdict: (wallMs: number) => ClockVerdict): void {
    this.#verdict = verdict;
  }

  /** Applies the cluster's verdict. Call it at startup, and whenever heartbeats may have arrived. */
  compare(): void {
    const offsetMs = this.offsetMs();
    const verdict = this.#verdict(this.now() + offsetMs);
    const wasProven = this.#outvoted?.isProven === true;
    const hasStepped = Math.abs(offsetMs) > MAX_CLOCK_OFFSET_MS;
    switch (verdict.kind) {
      case 'outvoted':
        this.#outvoted = { byMs: verdict.aheadMs - offsetMs, isProven: true };
        if (!wasProven) this.#onEvent({ kind: 'outvoted', byMs: verdict.aheadMs });
        return;
      case 'suspected':
        this.#outvoted = { byMs: verdict.aheadMs - offsetMs, isProven: wasProven };
        return;
      case 'confirmed':
        if (this.#outvoted !== undefined || hasStepped) this.#adoptConfirmed(offsetMs, verdict.unseenMs);
        return;
      case 'unopposed':
        this.#outvoted = undefined;
        return;
      case 'undecided':
        // After a step, `now` keeps the suspected time until the step is confirmed.
        if (!wasProven && !hasStepped) this.#outvoted = undefined;
    }
  }

  #adoptConfirmed(byMs: number, unseenByMajorityMs: number): void {
    this.#trustWallClock();
    this.#unseen.add(byMs, this.now());
    this.#unseen.limitTo(unseenByMajorityMs);
    this.#onEvent({ kind: 'confirmed', byMs });
  }

  /** Moves `now` to the wall clock as last observed, and ends the uncertainty. */
  #trustWallClock(): void {
    this.#offsetMs += this.#driftMs;
    this.#driftMs = 0;
    this.#movedTo = this.now();
    this.#adoptedMs = 0;
    this.#adoptedDoubtMs = 0;
    this.#downtimeMs = 0;
    this.#jumpedMs = 0;
    this.#outvoted = undefined;
    this.#agreesSince = this.#monotonicMs();
    for (const listener of this.#confirmedListeners) listener();
  }

  /** Reads again if the process was paused between the readings, which would look like a jump. */
  #readBoth(): { readonly wall: number; readonly monotonic: number } {
    for (let attempt = 1; ; attempt++) {
      const before = this.#monotonicMs();
      const wall = this.#wallMs();
      const monotonic = this.#monotonicMs();
      if (monotonic - before <= MAX_READING_MS || attempt === MAX_READ_ATTEMPTS) return { wall, monotonic };
    }
  }

  #isAdoptable(): boolean {
    if (this.#outvoted !== undefined) return false;
    // Going back would revive expired credentials.
    if (this.#driftMs <= this.#toleranceMs) return false;
    return this.#adoptedMs + this.#driftMs <= this.#maxAdoptedMs + this.#toleranceMs;
  }

  #adopt(): void {
    const byMs = Math.round(this.#driftMs);
    this.#offsetMs += this.#driftMs;
    this.#jumpedMs = Math.max(0, this.#jumpedMs - this.#driftMs);
    this.#driftMs = 0;
    this.#movedTo = this.now();
    this.#unseen.add(byMs, this.now());
    this.#adoptedMs += byMs;
    this.#adoptedDoubtMs += byMs;
    this.#onEvent({ kind: 'adopted', byMs });
  }

  #settle(drift: number, monotonic: number): void {
    if (Math.abs(drift) > this.#toleranceMs) {
      this.#agreesSince = undefined;
      return;
    }
    this.#agreesSince ??= monotonic;
    if (this.#jumpedMs === 0 || monotonic - this.#agreesSince < this.#settleMs) return;
    if (this.#offsetMs + monotonic < this.#lastEntryTimeMs) return;
    this.#jumpedMs = 0;
    if (this.#adoptedDoubtMs === 0) this.#onEvent({ kind: 'doubt-over', because: 'agreement' });
  }

  #pollSynchronisation(monotonic: number): void {
    if (monotonic < this.#pollAt) return;
    this.#pollAt = monotonic + SYNC_POLL_MS;
    const isUnsynchronised = this.#synchronisation() === 'unsynchronised';
    if (isUnsynchronised === this.#isUnsynchronised) return;
    this.#isUnsynchronised = isUnsynchronised;
    this.#onEvent({ kind: isUnsynchronised ? 'unsynchronised' : 'synchronised' });
  }
}

function describeStep(offsetMs: number): string {
  const direction = offsetMs > 0 ? 'ahead of' : 'behind';
  return `the system clock is ${formatSpan(Math.abs(offsetMs))} ${direction} the broker's, so dated signatures are refused`;
}

/** Names the larger of the two errors, since either the broker's time or the system's may be right. */
function describeOutvoted(byMs: number, offsetMs: number): string {
  const aheadMs = Math.abs(byMs) > Math.abs(byMs + offsetMs) ? byMs : byMs + offsetMs;
  const difference = `${formatSpan(Math.abs(aheadMs))} ${aheadMs > 0 ? 'ahead of' : 'behind'}`;
  return `this broker's clock is ${difference} a majority of the cluster, so it dates no signature, opens no time window and expires nothing`;
}

function outvotedFailure(byMs: number, offsetMs: number): Failure {
  const accept = lastmile`clock accept --reason '…'`;
  return new Failure(
    'BUSY',
    `${describeOutvoted(byMs, offsetMs)}: correct the system time, and the broker recovers by itself; if no majority is running to confirm the correction, run ${accept}`,
    { because: 'clock-uncertain', metadata: { clock: 'outvoted' } },
  );
}

/**
 * Returns the status of systemd-timesyncd. Node cannot call adjtimex, and chrony and others write no status file, so
 * they give `unknown`. If another daemon has replaced timesyncd since boot, the leftover directory reads as
 * `unsynchronised` and must be removed.
 */
export function timesyncdSynchronisation(directory = '/run/systemd/timesync'): Synchronisation {
  if (existsSync(`${directory}/synchronized`)) return 'synchronised';
  return existsSync(directory) ? 'unsynchronised' : 'unknown';
}
