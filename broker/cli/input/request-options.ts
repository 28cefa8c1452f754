/** Handles the options that key-use commands share: the idempotency key, waiting for approval, and emergency access. */

import { randomBytes } from 'node:crypto';
import type { Command } from 'commander';
import type { CallOptions } from '../../client/client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import type { CliContext } from '../shared/context.ts';
import { printable, write } from '../shared/output.ts';
import { requestId, seconds } from './arguments.ts';

export interface KeyUseRequestFlags {
  readonly emergency?: boolean;
  /** Seconds. */
  readonly waitForApproval?: number;
  readonly requestId?: string;
}

export function withRequestId(command: Command): Command {
  return command.option(
    '--request-id <id>',
    'idempotency key of 16 to 64 bytes: a retry with the same ID returns the same result and is not charged twice',
    requestId,
  );
}

/** The broker needs about this long to respond, so a shorter wait is pointless. */
const MIN_WAIT_MS = 500;
/** Added to the deadline, so that the response to the last wait can arrive. */
const RESPONSE_MARGIN_MS = 1000;

export function withKeyUseRequestOptions(command: Command): Command {
  return withRequestId(command)
    .option(
      '--wait-for-approval <duration>',
      'if the request needs approval, wait up to this long, such as 15m',
      seconds,
    )
    .option('--emergency', 'break-glass: use an emergency rule, which triggers notifications');
}

/**
 * With `waitForApproval`, repeats `call` while the approval stays open, because a broker caps each wait. A rejected
 * or expired approval is not requested again. All calls share one idempotency key. If the outcome is unknown, the
 * error's `request_id` metadata holds it for a retry.
 */
export async function callWithApproval<T>(
  context: Pick<CliContext, 'stderr'>,
  { emergency, waitForApproval, requestId: given }: KeyUseRequestFlags,
  call: (options: CallOptions) => Promise<T>,
): Promise<T> {
  const id = given ?? randomBytes(16).toString('base64url');
  const options: CallOptions = {
    requestId: Buffer.from(id, 'utf8'),
    ...(emergency === true ? { emergency } : {}),
  };
  const until = performance.now() + (waitForApproval ?? 0) * 1000;
  let open: unknown;
  try {
    return await call(options);
  } catch (error) {
    open = error;
    const approval = error instanceof LastmileError ? error.metadata['approval'] : undefined;
    if (waitForApproval === undefined || approval === undefined) throw withId(error, id);
    await write(context.stderr, `waiting for the approval ${printable(approval)}\n`);
  }
  // Let the last call finish. If a local deadline cancelled it, its outcome would be unknown.
  while (until - performance.now() >= MIN_WAIT_MS) {
    const deadlineMs = until - performance.now() + RESPONSE_MARGIN_MS;
    try {
      return await call({ ...options, waitForApproval: true, deadlineMs });
    } catch (error) {
      if (!(error instanceof LastmileError) || error.metadata['state'] !== 'open') throw withId(error, id);
      open = error;
    }
  }
  throw withId(open, id);
}

function withId(error: unknown, id: string): unknown {
  if (!(error instanceof LastmileError) || error.performed === 'no') return error;
  const { reason, message, code, performed, metadata } = error;
  return new LastmileError(reason, message, {
    code,
    performed,
    metadata: { ...metadata, request_id: id },
    cause: error,
  });
}
