/** Decides which queued requests are too late to start, so that an overloaded token does no work for nobody. */

/** A queue counts as overloaded for this long after it has refused a request. */
const OVERLOADED_MS = 1000;
/** Covers a wait in the worker's queue, and a second call that checks the result. */
const SAFETY_FACTOR = 4;
/** Without the last queued request, the token would be idle. So that one needs only this many times its duration. */
const LAST_FACTOR = 2;
/** Covers the audit entry and the way back to the caller. */
const RESPONSE_MS = 250;

/** A `bystander` waits beside another workload's flood, and a `resumed` request has had a turn. No other request waits beside the `last`. */
export type Place = 'ordinary' | 'bystander' | 'resumed' | 'last';

export interface QueuedRequest {
  readonly queuedAt: number;
  readonly deadline: number;
}

/**
 * A request that cannot finish is always refused. Under overload the oldest request is always one that can only just
 * finish, and many such would fail. Some request must be refused then in any case, so it needs a margin to start.
 * The margin is at most half of its time, so a request that has hardly waited is never refused for it.
 */
export class LateRequests {
  #refusedAt = Number.NEGATIVE_INFINITY;

  /** `needMs` is the operation's recent duration on the fastest token that it may use, or 0 if that is unknown. */
  isTooLate(
    { queuedAt, deadline }: QueuedRequest,
    needMs: number,
    now: number,
    place: Place = 'ordinary',
  ): boolean {
    if (needMs === 0) return false;
    const leftMs = deadline - now;
    if (leftMs < needMs) return true;
    if (place === 'bystander' || place === 'resumed') return false;
    if (!this.isOverloaded(now)) return false;
    const marginMs = place === 'last' ? LAST_FACTOR * needMs : safeMs(needMs);
    return leftMs < Math.min(marginMs, (deadline - queuedAt) / 2);
  }

  isOverloaded(now: number): boolean {
    return now - this.#refusedAt <= OVERLOADED_MS;
  }

  noteRefusal({ queuedAt, deadline }: QueuedRequest, needMs: number, now: number): void {
    // A deadline that even a short queue would miss is no sign of overload.
    if (deadline - queuedAt >= 2 * needMs) this.#refusedAt = now;
  }
}

/**
 * A stricter margin for the requests that cause an overload. `answerMs` is the time on the token that this one would get.
 * Half of its time is no margin for a long operation, so it may wait for only half of the time that it can spare.
 */
export function lacksMargin({ queuedAt, deadline }: QueuedRequest, answerMs: number, now: number): boolean {
  const spareMs = deadline - queuedAt - answerMs;
  return deadline - now < Math.min(safeMs(answerMs), answerMs + spareMs / 2);
}

function safeMs(needMs: number): number {
  return SAFETY_FACTOR * needMs + RESPONSE_MS;
}
