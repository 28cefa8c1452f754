/** Times one test of a token with the broker's own input, and compares that with the usual time. */

import { isServing, type TokenAdapter, type TokenTrace } from '../../../hsm-adapters/adapter.ts';
import { pausedMs } from '../../../hsm-adapters/processes/pauses.ts';
import { profileOf } from '../../../hsm-adapters/profiles/token-profile.ts';
import { type KeyOperation, SELF_TEST_TIMEOUT_MS } from '../key-self-test.ts';
import type { TokenKeys } from '../token-keys.ts';
import type { TokenFitness } from './token-fitness.ts';
import { type TokenHealth, verdictOf } from './token-health.ts';
import type { Outcome, TokenMarks } from './token-marks.ts';
import { slowAboveMs } from './usual-times.ts';

/** Applies if the token has never completed such an operation, or has been slow from the start. */
const SLOW_WITHOUT_HISTORY_MS = 2000;
const SLOW_VERSIONS_TO_IGNORE_PROBE = 3;

export interface TrialSources {
  readonly keys: Pick<TokenKeys, 'tokens' | 'isUntested'>;
  readonly marks: Pick<TokenMarks, 'has' | 'isNeeded' | 'testNow' | 'isClosed'>;
  readonly fitness: TokenFitness;
  readonly healthOf: (token: TokenAdapter) => TokenHealth;
  /** Call it when the token may have room for queued work. */
  readonly changed: () => void;
}

export interface Measurement {
  readonly outcome: Outcome;
  readonly ms: number;
  readonly isSlow: boolean;
  /** True if no other call was pending at its start. */
  readonly beganIdle: boolean;
}

/** An undefined operation stands for the probe, which uses no key. */
export class TrialTiming {
  readonly #sources: TrialSources;
  readonly #token: TokenAdapter;

  constructor(sources: TrialSources, token: TokenAdapter) {
    this.#sources = sources;
    this.#token = token;
  }

  get isAvailable(): boolean {
    const token = this.#token;
    const { marks, fitness } = this.#sources;
    return !marks.isClosed && isServing(token) && !fitness.isFrozen(token) && !token.isGeneratingKey;
  }

  /** A marked operation has its own retests, and says nothing about the token's other work. */
  isTestable(operation: KeyOperation): boolean {
    const { marks, fitness } = this.#sources;
    const token = this.#token;
    if (!marks.isNeeded(token, operation) || marks.has(token, operation)) return false;
    return fitness.bindingOn(token, operation.version) !== undefined;
  }

  /** Returns undefined if the token cannot be tested now. */
  async measure(operation: KeyOperation | undefined): Promise<Measurement | undefined> {
    const { marks, fitness } = this.#sources;
    const token = this.#token;
    if (!this.isAvailable) return undefined;
    const binding = operation && fitness.bindingOn(token, operation.version);
    if (operation !== undefined && binding === undefined) return undefined;
    const timer = new CallTimer();
    const before = token.inFlight;
    const outcome =
      binding && operation
        ? await marks.testNow(binding, operation, Number.POSITIVE_INFINITY, timer)
        : await probe(token, timer);
    if (token.isGeneratingKey) return undefined;
    const others = Math.max(before, token.inFlight);
    const ms = timer.longestMs();
    const isSlow = ms > this.limitMs(operation) + this.#queueMs(others);
    return { outcome, ms, isSlow, beganIdle: before === 0 };
  }

  /** Tests the token's work other than `operation`: the probe, and another key in use. Returns the best result. */
  async measureOtherWork(operation: KeyOperation | undefined): Promise<Measurement | undefined> {
    const all = await Promise.all(this.#otherWork(operation).map((other) => this.#measureStrictly(other)));
    return all.find((one) => one?.outcome === 'passed' && !one.isSlow) ?? all.find((one) => one?.isSlow);
  }

  /** Like `measureOtherWork` without the probe, which a module may answer while its device is busy. */
  async measureOtherKey(operation: KeyOperation | undefined): Promise<Measurement | undefined> {
    const other = this.#otherKey(operation);
    const measured = other && (await this.#measureStrictly(other));
    return measured?.outcome === 'passed' ? measured : undefined;
  }

  /** Other work shows that the device has no queue, so it gets no allowance for one, or for a lack of history. */
  async #measureStrictly(operation: KeyOperation | undefined): Promise<Measurement | undefined> {
    const measured = await this.measure(operation);
    const usualMs = this.#sources.healthOf(this.#token).usual.of(operation) ?? 0;
    const limitMs = Math.min(this.limitMs(operation), slowAboveMs(usualMs));
    return measured && { ...measured, isSlow: measured.ms > limitMs };
  }

  /** A device that has always been slower than the others is well, unless it is too slow for any caller beside them. */
  limitMs(operation: KeyOperation | undefined): number {
    const { keys, healthOf } = this.#sources;
    const own = healthOf(this.#token).usual.of(operation);
    const known = keys.tokens.flatMap((one) => healthOf(one).usual.of(operation) ?? []);
    if (known.length === 0) return SLOW_WITHOUT_HISTORY_MS;
    const besideFastest = Math.max(SLOW_WITHOUT_HISTORY_MS, slowAboveMs(Math.min(...known)));
    return own === undefined ? besideFastest : Math.min(slowAboveMs(own), besideFastest);
  }

  hasOtherWork(operation: KeyOperation | undefined): boolean {
    return this.#otherWork(operation).length > 0;
  }

  /** True if enough keys are slow to judge the token by its keys alone. */
  get ignoresProbe(): boolean {
    const health = this.#sources.healthOf(this.#token);
    return health.isProbeFast || health.slowOperations.versions >= SLOW_VERSIONS_TO_IGNORE_PROBE;
  }

  /** The probe comes first, so that it waits for no slow key on a device that runs one command at a time. */
  #otherWork(tested: KeyOperation | undefined): (KeyOperation | undefined)[] {
    const other = this.#otherKey(tested);
    if (tested === undefined) return [other];
    // A module can answer such a probe without its device.
    const isProbeTelling = profileOf(this.#token)?.probe !== 'token-info';
    if (other === undefined) return isProbeTelling ? [undefined] : [];
    return isProbeTelling && !this.ignoresProbe ? [undefined, other] : [other];
  }

  /** Prefers a key that has recently taken its usual time. */
  #otherKey(tested: KeyOperation | undefined): KeyOperation | undefined {
    const { lastAnswered, slowOperations } = this.#sources.healthOf(this.#token);
    const healthy = lastAnswered.map(asTest).filter((one) => slowOperations.of(one) === undefined);
    const slow = this.ignoresProbe ? slowOperations.all().map(({ operation }) => asTest(operation)) : [];
    return [...healthy, ...slow].find((one) => one.version.id !== tested?.version.id && this.isTestable(one));
  }

  /** A device may run one command at a time, and no timer sees that queue. This allows twice its longest usual wait. */
  #queueMs(others: number): number {
    return 2 * others * (this.#sources.healthOf(this.#token).usual.longestMs ?? SLOW_WITHOUT_HISTORY_MS);
  }
}

/** A decryption does not count against the key's GCM limit. */
function asTest({ version, call, algorithm }: KeyOperation): KeyOperation {
  return { version, algorithm, call: call === 'encrypt' ? 'decrypt' : call };
}

/** Times a test's calls from when they get a session, which leaves out the worker's queue. Pauses of the host do not count. */
class CallTimer implements TokenTrace {
  readonly #started = performance.now();
  readonly #pausedBefore = pausedMs();
  #longestMs: number | undefined;

  calls(): void {
    // Only the duration matters.
  }

  called(began: number, ended: number): void {
    this.#longestMs = Math.max(this.#longestMs ?? 0, ended - began);
  }

  /** If no call has reported its time, returns the time since the test began. */
  longestMs(): number {
    const ms = this.#longestMs ?? performance.now() - this.#started;
    return Math.max(0, ms - (pausedMs() - this.#pausedBefore));
  }
}

async function probe(token: TokenAdapter, trace: TokenTrace): Promise<Outcome> {
  try {
    await token.probe({ deadline: performance.now() + SELF_TEST_TIMEOUT_MS, isOwn: true, trace });
    return 'passed';
  } catch (error) {
    return verdictOf(error) === 'failed' ? 'failed' : 'unknown';
  }
}
