/** What people see of a request that they are to agree to: all of its content, in a form that cannot deceive them. */

import type { ActContent } from '../approvals/request/act.ts';
import { timelessFacts } from '../approvals/request/facts-for-approvers.ts';
import type { Petition } from '../approvals/request/petition.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import { sha256Text } from '../keys/algorithms.ts';
import type { Content } from './request-form.ts';

export type ContentForApprovers = Pick<Petition, 'content' | 'attachment'>;

/** For what has no content that anybody could look at. */
export const nothingToShow = (): ContentForApprovers => NO_CONTENT;
const NO_CONTENT: ContentForApprovers = { content: { kind: 'not-shown', sha256: '', bytes: 0 } };

/** As JSON; above it, approvers get the content beside the act. */
const MAX_SHOWN_BYTES = 16 * 1024;

/** A message, as text where it is text that a person can read; of a digest there is nothing to show. */
export function contentForApprovers({ kind, bytes }: Content): ContentForApprovers {
  const sha256 = sha256Text(bytes);
  if (kind === 'digest') return { content: { kind: 'not-shown', sha256, bytes: bytes.length } };
  const text = readable(bytes);
  const content: ActContent | undefined =
    text === undefined ? undefined : { kind: 'message', text, sha256, bytes: bytes.length };
  if (content !== undefined && Buffer.byteLength(JSON.stringify(content)) <= MAX_SHOWN_BYTES)
    return { content };
  return { content: { kind: 'attached', sha256, bytes: bytes.length }, attachment: bytes };
}

/** What typed signing builds, but for the moment: a lifetime is there, and what it begins with is not. */
export function factsForApprovers(type: string, content: object): ContentForApprovers {
  const text = canonicalize(timelessFacts(type, content));
  const sha256 = sha256Text(Buffer.from(text));
  const shown: ActContent = { kind: 'shown', type, text, sha256 };
  if (Buffer.byteLength(JSON.stringify(shown)) <= MAX_SHOWN_BYTES) return { content: shown };
  const attachment = Buffer.from(text);
  return { content: { kind: 'attached', sha256, bytes: attachment.length }, attachment };
}

/** Undefined for bytes that are no UTF-8, or that a terminal or a page would show otherwise than they are. */
export function readable(bytes: Uint8Array): string | undefined {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    // Control and format characters (bidirectional overrides among them), but for line ends and tabs.
    return /[^\P{C}\n\r\t]/u.test(text) ? undefined : text;
  } catch (error) {
    if (error instanceof TypeError) return undefined;
    throw error;
  }
}
