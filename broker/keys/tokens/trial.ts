/** Decides whether an operation is slow on a token, the whole token is slow, or a test has only waited for other work. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { SerialWork } from '../../base/serial-work.ts';
import { type KeyOperation, SELF_TEST_TIMEOUT_MS } from '../key-self-test.ts';
import type { TokenHealth } from './token-health.ts';
import { hasFailed } from './token-marks.ts';
import { type Measurement, type TrialSources, TrialTiming } from './trial-timing.ts';

/** For this long after a verdict of slowness, a test beside other work is enough to keep it. */
const VERDICT_MS = 60_000;
const POLL_MS = 5;

/**
 * A device may run one command at a time, so a test that ran beside requests may only have waited for them, and their
 * cost is unknown if their callers gave up. A test therefore counts as slow only if another key has overtaken it, or if
 * it began on an idle token. No workload's deadline or load can cause either.
 */
export class Trial {
  readonly #sources: TrialSources;
  readonly #token: TokenAdapter;
  readonly #health: TokenHealth;
  readonly #timing: TrialTiming;
  readonly #idling: SerialWork;
  /** Undefined for the probe, which uses no key. */
  #operation: KeyOperation | undefined;

  /** `idling` is shared by all tokens, so that only one at a time is kept from new work. */
  constructor(sources: TrialSources, token: TokenAdapter, idling: SerialWork) {
    this.#sources = sources;
    this.#token = token;
    this.#health = sources.healthOf(token);
    this.#timing = new TrialTiming(sources, token);
    this.#idling = idling;
  }

  /** Updates the token's health. Resolves to false if `wanted` may never be testable again, as at a key's GCM limit. */
  async run(wanted: KeyOperation | undefined): Promise<boolean> {
    if (!this.#timing.isAvailable) return true;
    if (wanted !== undefined && this.#sources.keys.isUntested(this.#token, wanted.version)) return true;
    if (wanted !== undefined && this.#timing.isTestable(wanted)) this.#operation = wanted;
    else this.#health.slowOperations.delete(wanted);
    const [own, others] = await this.#measureBeside(this.#timing.limitMs(this.#operation), () =>
      this.#timing.measureOtherWork(this.#operation),
    );
    if (own === undefined) return true;
    if (own.isSlow && !hasFailed(own.outcome)) await this.#findCause(own, others);
    else this.#settle(own);
    return own.isSlow || own.outcome !== 'unknown';
  }

  /** Tests the operation, and also the token's other work if that takes longer than `afterMs`. */
  async #measureBeside(
    afterMs: number,
    measureOthers: () => Promise<Measurement | undefined>,
  ): Promise<[Measurement | undefined, Measurement | undefined]> {
    const measuring = this.#timing.measure(this.#operation);
    const hasEnded = afterMs > 0 && (await endsWithin(measuring, afterMs));
    const [own, others] = await Promise.all([measuring, hasEnded ? undefined : measureOthers()]);
    if (own === undefined || others?.isSlow !== false) return [own, others];
    // The other work has measured the device's queue. Its estimate grows with the slow operation's own pending calls.
    const isSlow = own.isSlow || own.ms > this.#timing.limitMs(this.#operation) + others.ms;
    return [{ ...own, isSlow }, others];
  }

  async #findCause(first: Measurement, others: Measurement | undefined): Promise<void> {
    const health = this.#health;
    const isOvertaken = others?.isSlow === false;
    if (health.slowOperations.of(this.#operation) !== undefined && (isOvertaken || first.beganIdle)) {
      this.#settle(first);
      return;
    }
    if (isOvertaken) {
      // One stalled call is no verdict, and the first test may have left a queue just before the others came.
      const [own, beside] = await this.#measureBeside(0, () => this.#timing.measureOtherKey(this.#operation));
      if (own === undefined) return;
      if (!own.isSlow || beside?.isSlow === false) return this.#settle(own);
    } else if (this.#keepsRecentVerdict(first)) return;
    await this.#measureOnIdleToken(first);
  }

  #keepsRecentVerdict({ ms }: Measurement): boolean {
    const verdict = this.#health.verdictOn(this.#operation);
    if (verdict === undefined || performance.now() - verdict.at >= VERDICT_MS) return false;
    verdict.ms = ms;
    verdict.isOutdated = false;
    return true;
  }

  async #measureOnIdleToken(first: Measurement): Promise<void> {
    const operation = this.#operation;
    const timing = this.#timing;
    if (timing.hasOtherWork(operation)) {
      const { ignoresProbe } = timing;
      const others = await this.#startWhenIdle(first, undefined, () => timing.measureOtherWork(operation));
      if (others === undefined) return;
      if (others.isSlow) {
        // A token with a limit has queued calls, so the first test has waited for them.
        this.#health.foundSlow(
          this.#health.calls.limit.isLowered ? others.ms : Math.max(first.ms, others.ms),
        );
        this.#health.isProbeFast = ignoresProbe;
        return;
      }
    }
    const own = await this.#startWhenIdle(first, operation, () => timing.measure(operation));
    if (own !== undefined) this.#settle(own);
  }

  /** Applies a measurement whose duration is the operation's own. */
  #settle({ outcome, ms, isSlow, beganIdle }: Measurement): void {
    const health = this.#health;
    const operation = this.#operation;
    const now = performance.now();
    if (hasFailed(outcome)) {
      health.failedTrial(now);
      if (!isSlow) health.slowOperations.delete(operation);
      return;
    }
    if (!isSlow && outcome !== 'passed') return;
    health.passedTrial(now, beganIdle && !isSlow ? ms : undefined);
    if (!isSlow) health.recent.addTrial(operation, ms, now);
    if (isSlow && operation !== undefined) health.slowOperations.set(operation, ms);
    else health.slowOperations.delete(operation);
  }

  /** Keeps new work from the token until it is idle, and for as long as a healthy token needs for the test. */
  async #startWhenIdle(
    first: Measurement,
    operation: KeyOperation | undefined,
    measure: () => Promise<Measurement | undefined>,
  ): Promise<Measurement | undefined> {
    let measuring: Promise<Measurement | undefined> | undefined;
    await this.#idling.enqueue(async () => {
      this.#health.idleTrialWaitMs = first.ms;
      try {
        if (!(await this.#untilIdle())) return;
        measuring = measure();
        await endsWithin(measuring, this.#timing.limitMs(operation));
      } finally {
        this.#health.idleTrialWaitMs = undefined;
        this.#sources.changed();
      }
    });
    return await measuring;
  }

  /** Resolves to false if the token's pending calls do not become fewer. */
  async #untilIdle(): Promise<boolean> {
    let fewest = Number.POSITIVE_INFINITY;
    let since = 0;
    while (this.#token.inFlight > 0) {
      const now = performance.now();
      if (this.#token.inFlight < fewest) since = now;
      fewest = Math.min(fewest, this.#token.inFlight);
      if (!this.#timing.isAvailable || now - since > SELF_TEST_TIMEOUT_MS) return false;
      await new Promise((resolve) => setTimeout(resolve, POLL_MS).unref());
    }
    return true;
  }
}

function endsWithin(work: Promise<unknown>, ms: number): Promise<boolean> {
  const late = Promise.withResolvers<boolean>();
  const timer = setTimeout(late.resolve, ms, false).unref();
  return Promise.race([work.then(() => true), late.promise]).finally(() => clearTimeout(timer));
}
