/** Limits the text that an operator writes freely in any Admin or Audit request. */

import { Failure } from '../../common/errors/failure.ts';

export const MAX_TEXT_BYTES = 256;

/** The fields that no parser bounds. A test makes each new string field of a request choose. */
interface FreeText {
  readonly reason?: string;
  readonly verifiersChecked?: string;
  readonly settings?: FreeText | null;
}

/** @throws Failure REQUEST_INVALID */
export function requireShortText({ reason = '', verifiersChecked = '', settings }: FreeText): void {
  requireShort('the reason', reason);
  requireShort('the note on verifiers', verifiersChecked);
  if (settings) requireShortText(settings);
}

function requireShort(what: string, text: string): void {
  const bytes = Buffer.byteLength(text);
  if (bytes <= MAX_TEXT_BYTES) return;
  throw new Failure(
    'REQUEST_INVALID',
    `${what} is ${bytes} bytes long in UTF-8, and the limit is ${MAX_TEXT_BYTES}: shorten it, and send it again`,
  );
}
