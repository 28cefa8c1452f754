/** The per-request context, which carries the deadline, cancellation and trace. */

import type { CancelSignal, OperationContext } from '../../../hsm-adapters/adapter.ts';
import type { RequestContext } from '../../../policy/names/request-context.ts';
import type { RequestTrace } from '../../common/telemetry/traces/request-trace.ts';
import type { KeyOperation } from '../../keys/key-self-test.ts';
import type { RetryState } from './retry-state.ts';

/** The bounds of the margin that `Call.answerBy` leaves for a response to reach the caller. */
const MIN_MARGIN_MS = 250;
const MAX_MARGIN_MS = 2000;
const SLACK_SHARE = 1 / 4;
const MAX_SLACK_MS = 8;
const MAX_TIMER_MS = 2 ** 31 - 1;

/** Implements the cancel signal itself: at 10,000 requests a second, AbortControllers cost as much as the policy. */
export class Call implements CancelSignal, OperationContext {
  /** A `performance.now()` time. */
  readonly deadline: number;
  readonly started: number = performance.now();
  readonly trace: RequestTrace | undefined;
  /** True if the caller waits for approvers until its deadline, instead of getting APPROVAL_REQUIRED at once. */
  waitsForApproval = false;
  /** True if the caller requests emergency access, which has its own rules and is flagged in the audit log. */
  isEmergency = false;
  /** True if the request is one of a checksum list, whose job pins a key version only while it runs. */
  isOfList = false;
  /** True if the caller is outside its workload's networks, and must not use the workload's own allowances. */
  isOutside = false;
  /** The request's context, if it has a valid one. Otherwise `contextProblem` may say why it must be refused. */
  context: RequestContext | undefined;
  contextProblem: string | undefined;
  toolIsDefault = false;
  /** The state of earlier tries, if the request has a `request_id`. */
  request: RetryState | undefined;
  /** Called at each attempt on a token. Undefined stands for random bytes. */
  onTokenWork: ((operation: KeyOperation | undefined) => void) | undefined;
  #isCancelled = false;
  #isHurried = false;
  #waits: Set<() => void> | undefined;
  readonly #listeners: (() => void)[] = [];

  constructor(deadline: number, trace?: RequestTrace) {
    this.deadline = deadline;
    this.trace = trace;
  }

  /**
   * The `performance.now()` time at which waits inside the broker must end. It precedes the deadline by a tenth of the
   * call's time, clamped to between 250 ms and 2 s, and by half at most. A later response could miss the deadline, and
   * a caller that times out cannot know whether the key was used.
   */
  get answerBy(): number {
    const time = Math.max(0, this.deadline - this.started);
    const room = Math.min(MAX_MARGIN_MS, Math.max(MIN_MARGIN_MS, time / 10));
    return this.deadline - Math.min(room, time / 2);
  }

  /** A delay that the caller will hardly notice: a quarter of the elapsed time, in whole ms, and at most 8. */
  get slackMs(): number {
    const now = performance.now();
    const slack = Math.min((now - this.started) * SLACK_SHARE, MAX_SLACK_MS, this.answerBy - now);
    return this.#isHurried ? 0 : Math.max(0, Math.floor(slack));
  }

  /** Calls `end` at `answerBy`, or as soon as `hurry` is called. Returns a function that cancels this. */
  atAnswerTime(end: () => void): () => void {
    const left = this.#isHurried ? 0 : this.answerBy - performance.now();
    const timer = setTimeout(end, Math.min(Math.max(0, left), MAX_TIMER_MS));
    this.#waits ??= new Set();
    this.#waits.add(end);
    return () => {
      clearTimeout(timer);
      this.#waits?.delete(end);
    };
  }

  /** Called at shutdown. Ends the waits that the caller can resume at the next broker. */
  hurry(): void {
    this.#isHurried = true;
    for (const end of this.#waits ?? []) end();
  }

  get isHurried(): boolean {
    return this.#isHurried;
  }

  get signal(): CancelSignal {
    return this;
  }

  get aborted(): boolean {
    return this.#isCancelled;
  }

  addEventListener(_type: 'abort', listener: () => void): void {
    this.#listeners.push(listener);
  }

  removeEventListener(_type: 'abort', listener: () => void): void {
    const at = this.#listeners.indexOf(listener);
    if (at >= 0) this.#listeners.splice(at, 1);
  }

  /** Called when the caller cancels or disconnects. */
  cancel(): void {
    if (this.#isCancelled) return;
    this.#isCancelled = true;
    for (const listener of this.#listeners.splice(0)) listener();
  }

  get elapsedMicros(): number {
    return Math.round((performance.now() - this.started) * 1000);
  }
}
