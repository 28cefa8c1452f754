/** Gets the content that an approval request names by its digest, and checks it against that digest. */

import { hash } from 'node:crypto';
import {
  type ApprovalRequest,
  hasAttachment,
  MAX_ATTACHMENT_BYTES,
} from '../../../approvals/request/approval-request.ts';
import { inlineContent } from '../../../approvals/request/inline-content.ts';
import { isPending, missingContentText } from '../../../approvals/request/outcome-texts.ts';
import { lastmile } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { readFileBytes, readInput } from '../../input/files.ts';
import { formatList, listedIn, MAX_LIST_FILE_BYTES } from '../../input/release-files.ts';
import type { Connect } from '../../runner/connections.ts';
import type { CliContext } from '../../shared/context.ts';
import { failureReportOf } from '../../shared/failure.ts';
import { printable } from '../../shared/output.ts';

export interface AttachingRequest {
  readonly id: string;
  readonly state: string;
  /** The approvers who have approved it. */
  readonly voters: readonly string[];
  /** The caller's own copy of the document. A second look-up by its ID could return another. */
  readonly act: ApprovalRequest;
}

/** Returns undefined if the request has no attachment, is closed, or the broker withholds it. @throws CliError */
export async function fetchContent(
  connect: Connect<ControlClient>,
  { id, state, act }: AttachingRequest,
): Promise<Uint8Array | undefined> {
  if (!hasAttachment(act.content)) return undefined;
  if (!isPending(state)) return undefined;
  let content: Uint8Array;
  try {
    ({ content } = await connect((client) => client.approvals('GetAttachment', { id })));
  } catch (error) {
    const { reason } = failureReportOf(error) ?? {};
    if (reason === 'POLICY_DENIED' || reason === 'REQUEST_INVALID') return undefined;
    throw error;
  }
  if (isContentOf(act, content)) return content;
  throw new CliError(
    EXIT.unverified,
    'the broker sent an attachment that does not match the digest in the request: do not approve it',
  );
}

/** @throws CliError */
export async function requireContent(
  connect: Connect<ControlClient>,
  request: AttachingRequest,
): Promise<Uint8Array> {
  const content = await fetchContent(connect, request);
  if (content !== undefined) return content;
  const { state, act, voters } = request;
  if (!hasAttachment(act.content)) throw new CliError(EXIT.usage, missingContentText(request));
  if (!isPending(state)) {
    // An approver who repeats a vote after a lost response needs to know whether it was recorded.
    const approved = voters.length === 0 ? '' : `; it was approved by ${printable(voters.join(', '))}`;
    throw new CliError(EXIT.failed, `${missingContentText(request)}${approved}`);
  }
  throw new CliError(
    EXIT.failed,
    'the broker does not have the content of the request, or you may not read it',
    {
      advice: 'if you are one of its approvers, have the requester repeat the request',
    },
  );
}

/**
 * Returns the attachment that a vote is about: the approver's own copy in `file`, or else the broker's, if the command
 * can display it whole and it is no list of digests. Returns undefined if the request has none. @throws CliError
 */
export async function reviewedContent(
  connect: Connect<ControlClient>,
  context: CliContext,
  request: AttachingRequest,
  file: string | undefined,
): Promise<Uint8Array | undefined> {
  if (file !== undefined) return await readOwnCopy(context, request, file);
  const { id, act } = request;
  if (!hasAttachment(act.content)) return undefined;
  const content = await requireContent(connect, request);
  if (act.content.kind === 'manifest') {
    throw new CliError(EXIT.usage, 'the request is for a list of digests, which you cannot judge by eye', {
      advice: [
        'pass the checksum list of your own build with --attachment',
        `to trust the requester's digests instead, save its list with ${lastmile`approvals show ${id} --attachment FILE`}, and pass that`,
      ],
    });
  }
  if (inlineContent(act.operation, content)) return content;
  throw new CliError(
    EXIT.usage,
    'the content is binary or too long to display: review it before you approve',
    {
      advice: `fetch it with ${lastmile`approvals show ${id} --attachment FILE`}, read it, then pass it with --attachment`,
    },
  );
}

async function readOwnCopy(
  context: CliContext,
  { id, act }: AttachingRequest,
  file: string,
): Promise<Uint8Array> {
  // The requester chooses the kind of content, so it could otherwise avoid the comparison.
  if (!hasAttachment(act.content)) {
    throw new CliError(EXIT.unverified, 'the request has no attachment to compare with your file', {
      advice: `no vote was cast; see what it asks for with ${lastmile`approvals show ${id}`}`,
    });
  }
  const bytes =
    act.content.kind === 'manifest'
      ? await readOwnList(context, act, file)
      : await readFileBytes(context, file, MAX_ATTACHMENT_BYTES);
  if (isContentOf(act, bytes)) return bytes;
  throw new CliError(
    EXIT.unverified,
    `\`${file}\` is not the attachment of this request: its digest does not match`,
  );
}

/** Rewrites the list as `sign-files --list` does, unless it already has the request's bytes. */
async function readOwnList(context: CliContext, act: ApprovalRequest, file: string): Promise<Buffer> {
  const given = await readInput(context, file, MAX_LIST_FILE_BYTES);
  return isContentOf(act, given) ? given : formatList(listedIn(given, file));
}

function isContentOf({ content }: ApprovalRequest, bytes: Uint8Array): boolean {
  return hasAttachment(content) && hash('sha256', bytes, 'base64url') === content.sha256;
}
