/** Delivers a notification over HTTPS, signed according to Standard Webhooks. */

import { createHmac } from 'node:crypto';
import { request } from '../../../common/http/http-client.ts';
import type { Egress } from '../../../common/http/proxy.ts';
import { type Notification, notificationBody } from '../notification.ts';
import { DeliveryError, reasonOf, retryAfter } from './outbound/delivery-error.ts';
import { isHtmlType, MAX_ANSWER_BYTES, refuseWebPage } from './outbound/web-page.ts';

export type Secret = Uint8Array;

interface Endpoint {
  readonly url: string;
  readonly ca: string | undefined;
  readonly timeoutMs: number;
  readonly egress: Egress | undefined;
}

const MIN_SECRET_BYTES = 24;

/** Parses one secret per line: `whsec_` and base64, or any text of at least 24 bytes. Errors quote no secret. */
export function readSecrets(text: string): readonly Secret[] {
  const secrets = text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '')
    .map((line) => (line.startsWith('whsec_') ? Buffer.from(line.slice(6), 'base64') : Buffer.from(line)));
  if (secrets.length === 0 || secrets.length > 4) throw new Error('holds no secret, or more than four');
  if (secrets.some((secret) => secret.length < MIN_SECRET_BYTES))
    throw new Error(`holds a secret of less than ${MIN_SECRET_BYTES} bytes`);
  return secrets;
}

/** Returns the `webhook-signature` header. A receiver accepts it if any signature is valid. */
function signatures(secrets: readonly Secret[], id: string, timestampSeconds: number, body: string): string {
  return secrets
    .map((secret) =>
      createHmac('sha256', secret).update(`${id}.${timestampSeconds}.${body}`).digest('base64'),
    )
    .map((mac) => `v1,${mac}`)
    .join(' ');
}

/** `now` is Unix milliseconds and is signed. @throws DeliveryError */
export function postWebhook(
  endpoint: Endpoint,
  secrets: readonly Secret[],
  notification: Notification,
  now: number,
): Promise<void> {
  const body = notificationBody(notification);
  const timestamp = Math.floor(now / 1000);
  return postJson(endpoint, body, {
    'webhook-id': notification.id,
    'webhook-timestamp': String(timestamp),
    'webhook-signature': signatures(secrets, notification.id, timestamp, body),
  });
}

/** Makes one attempt and follows no redirect. Errors do not quote the URL. @throws DeliveryError */
export async function postJson(
  { url, ca, timeoutMs, egress }: Endpoint,
  body: string,
  extraHeaders: Readonly<Record<string, string>> = {},
): Promise<void> {
  const headers = { 'content-type': 'application/json', 'user-agent': 'lastmile-courier', ...extraHeaders };
  const options = { egress, tls: { ca }, headers, body, timeoutMs };
  await request(new URL(url), options, async ({ status, headers: answered, read }) => {
    if (status < 200 || status > 299) {
      throw new DeliveryError(`status ${status}`, retryAfter(answered['retry-after']));
    }
    // Any other body is not read, so that a slow one fails no delivery.
    const type = answered['content-type'];
    if (isHtmlType(type)) refuseWebPage(await read(MAX_ANSWER_BYTES), type);
  }).catch((error: Error) => {
    throw error instanceof DeliveryError ? error : new DeliveryError(reasonOf(error));
  });
}
