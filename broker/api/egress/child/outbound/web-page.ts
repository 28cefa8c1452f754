/** Recognises a web page, with which a proxy can answer in the receiver's place, as when a token has expired. */

import { DeliveryError } from './delivery-error.ts';

export const MAX_ANSWER_BYTES = 64 * 1024;

export function isHtmlType(contentType = ''): boolean {
  return /^(text\/html|application\/xhtml\+xml)\b/i.test(contentType);
}

export function isWebPage(body: Buffer, contentType?: string): boolean {
  const text = body.toString();
  // Express, Flask and PHP label every answer as HTML, even an empty one or a bare `OK`.
  if (isHtmlType(contentType)) return !/^(ok)?$/i.test(text.trim());
  return (
    text.trimStart().startsWith('<') && /<(!doctype html|html|head|body|script|meta|form)[\s>]/i.test(text)
  );
}

/** @throws DeliveryError if an answer with a status of 2xx is a web page */
export function refuseWebPage(body: Buffer, contentType: string | undefined): void {
  if (!isWebPage(body, contentType)) return;
  throw new DeliveryError(
    'the answer is an HTML page, such as a sign-in page: check the URL and its credentials',
  );
}
