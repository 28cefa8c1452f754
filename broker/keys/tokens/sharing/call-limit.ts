/** Limits the calls in a slow token to the number that its device runs at once, so that the rest wait in the broker. */

import { CheapWork } from './cheap-work.ts';
import { MIN_RUN_MS } from './slow-run.ts';
import { compare, guessWidth, isParallel, type Sample, spanMs, typical } from './time-samples.ts';

const UNLIMITED = Number.POSITIVE_INFINITY;
/** Calls are slow above this. Once a call has outlasted its caller, a share of that caller's time applies instead. */
const SLOW_MS = 500;
const MIN_SLOW_MS = 100;
const SLOW_SHARE = 1 / 4;
/** Calls that are fast again raise the limit until they would take this share of the slow time. */
const FAST_SHARE = 0.8;
const ROUND_SAMPLES = 3;
/** An experiment waits for this many samples to get two of one key. */
const MAX_ROUND_SAMPLES = 8;
/** The calls that end while the token drains show best how long they took before. */
const HEAVY_SAMPLES = 5;
/** Calls that have grown by this factor end the pause between experiments. */
const GROWN = 1.5;
const RAISE_FACTOR = 1.5;
/** Pauses between experiments, in call durations. Each experiment that changes nothing doubles its pause. */
const FIRST_PAUSE = 12;
const MAX_RAISING_PAUSE = 48;
const MAX_LOWERING_PAUSE = 96;
/** A caller with time for fewer calls than this may miss its deadline if a second call joins the only one. */
const TIGHT_CALLS = 7;
/** A call has stalled after this many times the duration of the last long ones. */
const STALL_FACTOR = 3;
/** The least time without a long call after which a token counts as fast. */
const MIN_CALM_MS = 1000;
const IDLE_FACTOR = 4;
/** A call has only waited if the device worked on another for this many times as long. */
const WAITED_FACTOR = 4;

/** A queue explains a call that is longer by its occupancy. This allows for tests and for noise. */
const QUEUE_MARGIN = 3;

/** A change of the limit that is being judged. `before` has the samples from the limit `previous`. */
interface Experiment {
  readonly since: number;
  readonly previous: number;
  before: Sample[];
}

/**
 * A device that runs one call in 400 ms and one that runs eight in 3.2 s look alike while both have eight.
 * So this halves the number. If that shortens the calls, it times them alone, which gives the device's width.
 * Now and then it tries a higher or a lower number, because the device may have changed.
 */
export class CallLimit {
  readonly cheap = new CheapWork();
  #limit = UNLIMITED;
  #slowMs = SLOW_MS;
  /** The samples since the last decision. */
  #round: Sample[] = [];
  #experiment: Experiment | undefined;
  /** The last calls that took at least half of the slow time. */
  #long: Sample[] = [];
  /** The lightest calls of the last experiment that lowered the limit. */
  #light: Sample[] = [];
  /** Since when only short calls have ended, and the most that one call in the token has added to their duration. */
  #calmSince = 0;
  #calmMs = 0;
  #settledMs = 0;
  #lowering = { at: 0, pause: FIRST_PAUSE };
  #raising = { at: 0, pause: FIRST_PAUSE };

  /** Infinite while the token may have as many calls as its sessions allow. */
  get value(): number {
    return this.#limit;
  }

  get isLowered(): boolean {
    return this.#limit !== UNLIMITED;
  }

  /** True once an experiment has judged the present long calls. */
  get isSettled(): boolean {
    return this.#settledMs > 0;
  }

  /** The duration of the last long calls. */
  get longMs(): number {
    return typical(this.#long, ({ ms }) => ms);
  }

  /** A call that has been pending for longer does not count against the limit. */
  get stallMs(): number {
    return STALL_FACTOR * this.longMs;
  }

  /** True if a long call has ended recently. */
  hasLongCalls(now: number): boolean {
    const last = this.#long.at(-1);
    return last !== undefined && now - last.endedAt <= IDLE_FACTOR * this.#calmAfterMs;
  }

  /** Forgets all that it has learnt, unless a long call has ended recently. */
  expire(now: number): void {
    if (this.#long.length > 0 && !this.hasLongCalls(now)) this.#reset();
  }

  /** True if a call of this duration can teach nothing, as on every healthy token. */
  ignores(ms: number): boolean {
    return this.#long.length === 0 && ms <= MIN_SLOW_MS;
  }

  /** Learns from a call that the device has completed. */
  add(sample: Sample, sessions: number): void {
    if (sample.isLate && sample.ms > MIN_SLOW_MS) {
      this.#slowMs = Math.min(this.#slowMs, Math.max(MIN_SLOW_MS, SLOW_SHARE * sample.timeMs));
    }
    const isLong = 2 * sample.ms >= this.#slowMs;
    if (isLong) this.#addLong(sample);
    else this.#addShort(sample, sessions);
    if (this.cheap.has(sample)) return;
    if (this.#experiment !== undefined) this.#continue(this.#experiment, sample, sessions);
    else if (isLong && sample.occupancy <= this.#limit) this.#examine(sample, sessions);
  }

  /** About how long the device works on one of the long calls. */
  get #ownMs(): number {
    return Math.min(this.longMs, Math.max(0, ...this.#long.map(({ ownMs }) => ownMs)));
  }

  /** A costly workload's next turn comes after others have had as much time as its call took. */
  get #calmAfterMs(): number {
    return Math.max(MIN_CALM_MS, 2 * this.#ownMs);
  }

  get #patienceMs(): number {
    return typical(this.#long, ({ timeMs }) => timeMs);
  }

  #addLong(sample: Sample): void {
    this.#calmSince = sample.endedAt;
    this.#calmMs = 0;
    this.cheap.addLong(sample, WAITED_FACTOR * sample.ownMs < Math.min(this.#ownMs, sample.ms));
    if (!this.cheap.has(sample)) this.#long = [...this.#long.slice(1 - ROUND_SAMPLES), sample];
  }

  #addShort(sample: Sample, sessions: number): void {
    const now = sample.endedAt;
    this.expire(now);
    if (this.#long.length === 0 || this.cheap.has(sample)) return;
    if (2 * sample.ms < this.#ownMs) this.cheap.addVeryShort(sample);
    if (!this.isLowered) {
      this.#round = [];
      return;
    }
    if (!this.cheap.wasCostly(sample)) return;
    this.#calmMs = Math.max(this.#calmMs, sample.ms / sample.occupancy);
    if (now - this.#calmSince <= this.#calmAfterMs) return;
    const limit = Math.floor((FAST_SHARE * this.#slowMs) / this.#calmMs);
    this.#calmSince = now;
    this.#calmMs = 0;
    if (limit >= sessions) this.#reset();
    else if (limit > this.#limit) this.#lift(limit);
  }

  #reset(): void {
    this.#lift(UNLIMITED);
    this.#long = [];
    this.#slowMs = SLOW_MS;
    this.cheap.clear();
  }

  #lift(limit: number): void {
    this.#limit = limit;
    this.#experiment = undefined;
    this.#round = [];
    this.#settledMs = 0;
    this.#raising.pause = FIRST_PAUSE;
    this.#lowering.pause = FIRST_PAUSE;
  }

  /** Starts an experiment if one is due. */
  #examine(sample: Sample, sessions: number): void {
    const round = this.#round;
    const now = sample.endedAt;
    round.push(sample);
    if (round.length < ROUND_SAMPLES || spanMs(round) < MIN_RUN_MS) return;
    this.#round = [];
    const ms = typical(round, (one) => one.ms);
    const isGrown = ms > GROWN * this.#settledMs;
    if (isGrown) this.#light = [];
    if (ms > this.#slowMs && (isGrown || now >= this.#lowering.at) && this.#tryLower(round, now)) return;
    if (!this.isLowered || (!isGrown && now < this.#raising.at)) return;
    // If the device queues the extra calls, they take up to twice as long.
    if (2 * ms <= this.#patienceMs) this.#raise(round, sessions, now);
  }

  #tryLower(round: Sample[], now: number): boolean {
    const occupancy = Math.max(...round.map((sample) => sample.occupancy));
    if (occupancy < 2 || !round.some(({ isFull, ms, timeMs }) => isFull || 2 * ms > timeMs)) return false;
    // The load itself may have made the experiment.
    const seen = compare(round, round.slice(-ROUND_SAMPLES));
    if (seen !== undefined && 2 * seen.fewer <= seen.more && isParallel(seen)) {
      this.#settle(this.longMs, now);
      return false;
    }
    this.#experiment = { since: now, previous: this.#limit, before: round };
    // When calls have just become slow, each further round in a queue costs many requests.
    const guess = this.isSettled ? UNLIMITED : guessWidth(round);
    this.#limit = Math.max(1, Math.min(Math.floor(occupancy / 2), guess));
    return true;
  }

  #raise(before: Sample[], sessions: number, now: number): void {
    this.#experiment = { since: now, previous: this.#limit, before };
    this.#limit = Math.min(sessions, Math.ceil(RAISE_FACTOR * this.#limit));
  }

  /** Tests and peers' checks may exceed the limit, so a sample counts by its own occupancy. */
  #continue(experiment: Experiment, sample: Sample, sessions: number): void {
    const { since, previous, before } = experiment;
    const isNew = sample.beganAt >= since;
    if (this.#limit > previous) {
      if (isNew && sample.occupancy > previous) this.#judgeHigher(experiment, sample, sessions);
    } else if (isNew && sample.occupancy <= this.#limit) this.#judgeLower(experiment, sample, sessions);
    else if (sample.occupancy >= typical(before, ({ occupancy }) => occupancy)) {
      experiment.before = [...before.slice(1 - HEAVY_SAMPLES), sample];
    }
  }

  #judgeLower({ previous, before }: Experiment, sample: Sample, sessions: number): void {
    if (isOtherOperation(sample, before)) return;
    const now = sample.endedAt;
    const light = [...this.#round, sample];
    const seen = compare(light, before);
    this.#round = light;
    if (seen === undefined || (seen.isSameKey && isParallel(seen))) {
      this.#conclude(previous, sessions, this.longMs, now);
      return;
    }
    if (light.length < (seen.isSameKey ? 2 : MAX_ROUND_SAMPLES)) return;
    if (seen.fewer > 1 && !isParallel(seen)) {
      this.#round = [];
      this.#limit = 1;
      return;
    }
    this.#light = light;
    // Other clients' calls make a queue look like a wider device, and a late caller gains from any shorter call.
    const isLate = seen.lightMs > this.#patienceMs / 2;
    const width = isLate && !isParallel(seen) ? seen.fewer : Math.round(seen.width);
    this.#conclude(
      isParallel(seen) ? previous : Math.max(1, Math.min(previous, width)),
      sessions,
      seen.lightMs,
      now,
    );
  }

  #judgeHigher({ previous, before }: Experiment, sample: Sample, sessions: number): void {
    const now = sample.endedAt;
    const heavy = [...this.#round, sample];
    const seen = compare([...this.#light, ...before], heavy);
    this.#round = heavy;
    const width = Math.round(seen?.width ?? 0);
    const hasQueued = seen?.isSameKey === true && sample.occupancy >= this.#limit && width <= previous;
    if (!hasQueued && heavy.length < (seen?.isSameKey === false ? MAX_ROUND_SAMPLES : ROUND_SAMPLES)) return;
    const limit = Math.max(previous, Math.min(this.#limit, width));
    const isWider = limit === this.#limit;
    this.#raising.pause = isWider ? FIRST_PAUSE : Math.min(MAX_RAISING_PAUSE, 2 * this.#raising.pause);
    this.#conclude(
      limit,
      sessions,
      typical(before, ({ ms }) => ms),
      now,
    );
    if (isWider && this.isLowered) this.#raise(before, sessions, now);
  }

  #conclude(limit: number, sessions: number, ms: number, now: number): void {
    this.#limit = limit < sessions ? limit : UNLIMITED;
    this.#experiment = undefined;
    this.#round = [];
    this.#settle(ms, now);
  }

  #settle(ms: number, now: number): void {
    const patienceMs = this.#patienceMs;
    const isTight = this.#limit === 1 && TIGHT_CALLS * ms > patienceMs;
    this.#settledMs = ms;
    this.#lowering.pause =
      ms > patienceMs ? FIRST_PAUSE : Math.min(MAX_LOWERING_PAUSE, 2 * this.#lowering.pause);
    this.#lowering.at = now + this.#lowering.pause * ms;
    this.#raising.at = now + (isTight ? MAX_RAISING_PAUSE : this.#raising.pause) * ms;
  }
}

/** True if a call is so much shorter than its key's `heavy` calls that their queue cannot be the cause. */
function isOtherOperation(sample: Sample, heavy: readonly Sample[]): boolean {
  const same = heavy.filter(({ key }) => key === sample.key);
  return same.length > 0 && QUEUE_MARGIN * sample.ms < typical(same, ({ ms, occupancy }) => ms / occupancy);
}
