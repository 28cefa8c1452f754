/** Connects a call's cancellation and deadline to an AbortSignal. */

import { brokerShuttingDown, Failure } from '../../common/errors/failure.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';

/** Runs `work` with a signal that aborts on cancellation, at the deadline, or at shutdown. */
export async function withCallSignal<T>(call: Call, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  const cancel = (): void => controller.abort(new Failure('CANCELLED', 'the caller went away'));
  const cancelWait = call.atAnswerTime(() =>
    controller.abort(
      call.isHurried ? brokerShuttingDown() : new Failure('DEADLINE_EXCEEDED', 'the deadline passed'),
    ),
  );
  if (call.aborted) cancel();
  call.addEventListener('abort', cancel);
  try {
    return await work(controller.signal);
  } finally {
    cancelWait();
    call.removeEventListener('abort', cancel);
  }
}
