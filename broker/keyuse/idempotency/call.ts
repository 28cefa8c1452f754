/** One request's time and life, as everybody sees it who works for it. */

import type { CancelSignal, OperationContext } from '../../../hsm-adapters/adapter.ts';
import type { RequestTrace } from '../../common/telemetry/traces/request-trace.ts';
import type { RequestUse } from './request-use.ts';

/** For an answer to be written, sent and read: `Call.answerBy`. */
const LEAST_ROOM_MS = 250;
const MOST_ROOM_MS = 2000;
/** `Call.slackMs`. */
const SLACK_SHARE = 1 / 8;
const MOST_SLACK_MS = 8;
const MAX_TIMER_MS = 2 ** 31 - 1;

/**
 * One request's time and life. It is its own signal and its own context: an AbortController for each of ten
 * thousand requests a second would cost as much as the decision.
 */
export class Call implements CancelSignal, OperationContext {
  /** `performance.now()`, milliseconds. */
  readonly deadline: number;
  readonly started: number = performance.now();
  /** Of a request that is traced. */
  readonly trace: RequestTrace | undefined;
  /** The caller would rather wait for people to agree, within its deadline, than be told that they have to. */
  waitsForApproval = false;
  /** The caller asks for emergency access: a quorum of its own, loud in the log. */
  isEmergency = false;
  /** What its earlier tries took and did, where the caller gave the request an id. */
  request: RequestUse | undefined;
  #isCancelled = false;
  #isHurried = false;
  #waits: Set<() => void> | undefined;
  readonly #listeners: (() => void)[] = [];

  constructor(deadline: number, trace?: RequestTrace) {
    this.deadline = deadline;
    this.trace = trace;
  }

  /**
   * Until when whoever waits inside the broker waits, `performance.now()`: a tenth of the time before the deadline, a
   * quarter of a second at least and two at most. Later the answer would not arrive within the deadline, and a caller
   * whose own clock has ended the call does not know whether the key was used.
   */
  get answerBy(): number {
    const time = Math.max(0, this.deadline - this.started);
    const room = Math.min(MOST_ROOM_MS, Math.max(LEAST_ROOM_MS, time / 10));
    return this.deadline - Math.min(room, time / 2);
  }

  /** Whole milliseconds that its caller will hardly notice: an eighth of what it has waited already, and 8 at most. */
  get slackMs(): number {
    const now = performance.now();
    const slack = Math.min((now - this.started) * SLACK_SHARE, MOST_SLACK_MS, this.answerBy - now);
    return this.#isHurried ? 0 : Math.max(0, Math.floor(slack));
  }

  /** Calls `end` at `answerBy`, or as soon as the call is hurried. @returns cancels that */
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

  /** This broker is ending: the call waits for nothing that its caller can as well wait for at the next one. */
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

  /** The caller has gone. */
  cancel(): void {
    if (this.#isCancelled) return;
    this.#isCancelled = true;
    for (const listener of this.#listeners.splice(0)) listener();
  }

  get elapsedMicros(): number {
    return Math.round((performance.now() - this.started) * 1000);
  }
}
