/** Limits the text that an operator writes freely in any Admin or Audit request. */

import { Failure } from '../../common/errors/failure.ts';

const MAX_KEPT_BYTES = 256;
const SHORTENED_LENGTH = 200;
/** No argument of a command is longer on Linux, so no script's freeze fails for its reason. */
const MAX_ACCEPTED_BYTES = 128 * 1024;

/** The fields that no parser bounds. A test makes each new string field of a request choose. */
interface FreeText {
  reason?: string;
  verifiersChecked?: string;
  readonly settings?: FreeText | null;
}

/** Shortens the request's free text in place. @throws Failure REQUEST_INVALID */
export function limitFreeText(request: FreeText): void {
  const { reason, verifiersChecked, settings } = request;
  if (reason) request.reason = limited('the reason', reason);
  if (verifiersChecked) request.verifiersChecked = limited('the note on verifiers', verifiersChecked);
  if (settings) limitFreeText(settings);
}

function limited(what: string, text: string): string {
  const bytes = Buffer.byteLength(text);
  if (bytes <= MAX_ACCEPTED_BYTES) return truncateForAudit(text);
  throw new Failure(
    'REQUEST_INVALID',
    `${what} is ${bytes} bytes long in UTF-8, and the limit is ${MAX_ACCEPTED_BYTES}: shorten it, and send it again`,
  );
}

export function truncateForAudit(text: string): string {
  if (Buffer.byteLength(text) <= MAX_KEPT_BYTES) return text;
  // The cut may fall within a surrogate pair.
  return `${text.slice(0, SHORTENED_LENGTH).replace(/\p{Surrogate}$/u, '')}…`;
}
