/** Handles the options that key-use commands share: the idempotency key, context, waiting for approval, and emergency access. */

import { randomBytes } from 'node:crypto';
import { contextOf } from '../../../policy/names/request-context.ts';
import { awaitApproval } from '../../client/approval-wait.ts';
import type { CallOptions } from '../../client/client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';
import { printable, write } from '../shared/output.ts';
import { requestId, seconds } from './arguments.ts';
import { CONTEXT_OPTIONS } from './context-options.ts';

export function requestIdOptions(help: string) {
  return { '--request-id <id>': { help, parse: requestId } };
}

export const WAIT_OPTION = {
  '--wait-for-approval <duration>': {
    help: 'if the request needs approval, wait up to this long, such as 15m',
    parse: seconds,
  },
} as const;

export const KEY_USE_OPTIONS = {
  ...requestIdOptions(
    'idempotency key of 16 to 64 bytes: a retry that the broker recognises by it is not charged twice',
  ),
  ...CONTEXT_OPTIONS,
  ...WAIT_OPTION,
  '--emergency': 'break-glass: use an emergency rule, which triggers notifications; say why with --reason',
} as const;

export type KeyUseRequestFlags = FlagsOf<typeof KEY_USE_OPTIONS>;

/** If the outcome is unknown, the error's `request_id` metadata holds the idempotency key for a retry, unless no retry can repeat the result. */
export async function callWithApproval<T>(
  context: Pick<CliContext, 'stderr'>,
  flags: KeyUseRequestFlags,
  call: (options: CallOptions) => Promise<T>,
  { generatesSecret = false }: { readonly generatesSecret?: boolean } = {},
): Promise<T> {
  const { emergency, waitForApproval, requestId: given } = flags;
  const id = given ?? randomBytes(16).toString('base64url');
  const options: CallOptions = {
    requestId: Buffer.from(id, 'utf8'),
    ...(emergency === true ? { emergency } : {}),
    context: contextOf(flags),
    // Without a wait, the final error names the rejection, and is all that `--json` may print.
    ...(waitForApproval !== undefined && { onRetry: (_retry, error) => reportRejection(context, error) }),
  };
  try {
    return await awaitApproval(call, options, (waitForApproval ?? 0) * 1000, (metadata) =>
      write(context.stderr, waitingLine(metadata)),
    );
  } catch (error) {
    throw generatesSecret ? error : withId(error, id);
  }
}

/** The client waits out the pause after a rejection if its deadline allows, and then opens a new request. */
function reportRejection({ stderr }: Pick<CliContext, 'stderr'>, error: unknown): void {
  if (!(error instanceof LastmileError) || error.metadata['cooldown'] !== 'rejected') return;
  stderr.write(`${printable(`${error.message}; asking again in ${error.metadata['retry_after']}`)}\n`);
}

function waitingLine({
  approval = '',
  link,
  open_seats: seats,
  waits_until: until,
}: LastmileError['metadata']): string {
  const open = seats === undefined ? '' : ` (open seats: ${seats})`;
  const wait = until === undefined ? '' : ` (the waiting period ends at ${until})`;
  return `waiting for the approval ${printable(link ? `${approval} at ${link}` : approval)}${printable(open + wait)}\n`;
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
