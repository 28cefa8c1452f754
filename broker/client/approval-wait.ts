/** Repeats a call while its approval request stays open. The CLI and the agent share this loop. */

import { duringWait, LastmileError, retryAfterMs } from './transport/errors.ts';
import { approvalCooldown, pause } from './transport/retry.ts';
import type { CallOptions } from './transport/transport.ts';

/** The broker needs about this long to respond, so a shorter wait is pointless. */
const MIN_WAIT_MS = 500;
/** Added to the deadline, so that the response to the last wait can arrive. */
const RESPONSE_MARGIN_MS = 1000;

/**
 * Calls again until `waitMs` has passed, because a broker answers before the deadline. A rejected or expired approval is not
 * requested again. The pause after an earlier job's withdrawal is waited out if it fits.
 *
 * @param options must have a `requestId`, which all calls share
 * @param onWaiting receives the metadata of the first refusal, with `approval` and `link`
 */
export async function awaitApproval<T>(
  call: (options: CallOptions) => Promise<T>,
  options: CallOptions,
  waitMs: number,
  onWaiting: (metadata: LastmileError['metadata']) => unknown,
): Promise<T> {
  const until = performance.now() + waitMs;
  let open: LastmileError;
  try {
    return await call(options);
  } catch (error) {
    const pauseMs = retryAfterMs(error) ?? Number.POSITIVE_INFINITY;
    if (performance.now() + pauseMs + MIN_WAIT_MS <= until && approvalCooldown(error) === 'withdrawn') {
      await pause(pauseMs, options.signal, 'no');
      return await awaitApproval(call, options, until - performance.now(), onWaiting);
    }
    if (waitMs === 0 || !(error instanceof LastmileError) || error.metadata['approval'] === undefined)
      throw error;
    if (error.metadata['approvers'] !== undefined) throw error;
    open = error;
    await onWaiting(error.metadata);
  }
  // Let the last call finish. If a local deadline cancelled it, its outcome would be unknown.
  while (until - performance.now() >= MIN_WAIT_MS) {
    const deadlineMs = until - performance.now() + RESPONSE_MARGIN_MS;
    try {
      return await call({ ...options, waitForApproval: true, deadlineMs });
    } catch (error) {
      if (!(error instanceof LastmileError) || error.metadata['state'] !== 'open')
        throw duringWait(error, open);
      open = error;
    }
  }
  throw open;
}
