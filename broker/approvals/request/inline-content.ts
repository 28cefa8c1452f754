/**
 * Converts attached text to inline content. Approvers read it in that form, and stored requests to use a key may have
 * that form in their documents.
 */

import { isUtf8 } from 'node:buffer';
import { hash } from 'node:crypto';
import { FACTS_TYPE, TYPED_OPERATIONS } from '../../../policy/operations.ts';
import type { ApprovalContent } from './approval-request.ts';

/** The requester controls the text, and escaping invisible characters can multiply its length. */
export const SHOWN_TEXT_BYTES = 64 * 1024;

type InlineContent = Extract<ApprovalContent, { readonly text: string }>;

/** Returns undefined unless the bytes are text that a viewer displays whole. */
export function inlineContent(operation: string, bytes: Uint8Array | undefined): InlineContent | undefined {
  if (bytes === undefined || bytes.length > SHOWN_TEXT_BYTES) return undefined;
  if (!isUtf8(bytes)) return undefined;
  const text = Buffer.from(bytes).toString();
  const sha256 = hash('sha256', bytes, 'base64url');
  const typed = TYPED_OPERATIONS.find((name) => name === operation);
  const type = typed && FACTS_TYPE[typed];
  if (type === undefined) return { kind: 'message', text, sha256, bytes: bytes.length };
  return { kind: 'shown', type, text, sha256 };
}
