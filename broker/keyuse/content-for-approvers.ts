/** Prepares a request's content for approvers, who must see all of it in a form that cannot mislead them. */

import type { ApprovalContent } from '../approvals/request/approval-request.ts';
import type { ApprovalRequirement } from '../approvals/request/approval-requirement.ts';
import { factsWithoutTimestamps } from '../approvals/request/facts-for-approvers.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import { sha256Text } from '../keys/algorithms.ts';
import type { Content } from './request-validation.ts';

export type ContentForApprovers = Pick<ApprovalRequirement, 'content' | 'digest' | 'attachment' | 'manifest'>;

export const NO_CONTENT: ContentForApprovers = { content: { kind: 'not-shown', sha256: '', bytes: 0 } };

/** The size limit as JSON. Larger content is attached to the approval request instead of embedded. */
const MAX_SHOWN_BYTES = 16 * 1024;

/** Shows a small, readable message as text, and attaches any other. A digest is shown in hex. */
export function contentForApprovers({ kind, bytes }: Content): ContentForApprovers {
  const sha256 = sha256Text(bytes);
  if (kind === 'digest')
    return {
      content: { kind: 'not-shown', sha256, bytes: bytes.length },
      digest: Buffer.from(bytes).toString('hex'),
    };
  const text = asDisplayableText(bytes);
  const content: ApprovalContent | undefined =
    text === undefined ? undefined : { kind: 'message', text, sha256, bytes: bytes.length };
  if (content !== undefined && Buffer.byteLength(JSON.stringify(content)) <= MAX_SHOWN_BYTES)
    return { content };
  return { content: { kind: 'attached', sha256, bytes: bytes.length }, attachment: bytes };
}

/** Shows the content of a typed request without its timestamps. The lifetime is included but the start time is not. */
export function factsForApprovers(type: string, content: object): ContentForApprovers {
  const text = canonicalize(factsWithoutTimestamps(type, content));
  const sha256 = sha256Text(Buffer.from(text));
  const shown: ApprovalContent = { kind: 'shown', type, text, sha256 };
  if (Buffer.byteLength(JSON.stringify(shown)) <= MAX_SHOWN_BYTES) return { content: shown };
  const attachment = Buffer.from(text);
  return { content: { kind: 'attached', sha256, bytes: attachment.length }, attachment };
}

/** Returns undefined for invalid UTF-8, and for text that a terminal or browser could display misleadingly. */
export function asDisplayableText(bytes: Uint8Array): string | undefined {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    // Matches control and format characters, including bidirectional overrides, except line endings and tabs.
    return /[^\P{C}\n\r\t]/u.test(text) ? undefined : text;
  } catch (error) {
    if (error instanceof TypeError) return undefined;
    throw error;
  }
}
