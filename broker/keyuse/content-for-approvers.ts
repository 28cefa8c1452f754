/**
 * Prepares a request's content for approvers. It is always attached: the document that they sign goes into the audit
 * log, and so holds only the content's digest.
 */

import type { ApprovalRequirement } from '../approvals/request/approval-requirement.ts';
import { factsWithoutTimestamps } from '../approvals/request/facts-for-approvers.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import { sha256Text } from '../keys/algorithms.ts';
import type { Content } from './request-validation.ts';

export type ContentForApprovers = Pick<ApprovalRequirement, 'content' | 'digest' | 'attachment' | 'manifest'>;

export const NO_CONTENT: ContentForApprovers = { content: { kind: 'not-shown', sha256: '', bytes: 0 } };

/** A digest is shown in hex. */
export function contentForApprovers({ kind, bytes }: Content): ContentForApprovers {
  const sha256 = sha256Text(bytes);
  if (kind === 'digest')
    return {
      content: { kind: 'not-shown', sha256, bytes: bytes.length },
      digest: Buffer.from(bytes).toString('hex'),
    };
  return { content: { kind: 'attached', sha256, bytes: bytes.length }, attachment: bytes };
}

/** Describes a typed request without its timestamps. The lifetime is included but the start time is not. */
export function factsForApprovers(type: string, content: object): ContentForApprovers {
  const bytes = Buffer.from(canonicalize(factsWithoutTimestamps(type, content)));
  return contentForApprovers({ kind: 'message', bytes });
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
