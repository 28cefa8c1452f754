/** Carries `add-checkpoint` requests (c2sp.org/tlog-witness) to witnesses, and their answers back unread. */

import { readFileSync } from 'node:fs';
import { type IncomingMessage, request as requestHttp } from 'node:http';
import { request as requestHttps } from 'node:https';
import type { CourierConfiguration } from '../protocol.ts';
import { reasonOf } from './outbound/delivery-error.ts';
import { checkRoots } from './outbound/roots.ts';
import type { CourierService } from './service.ts';

/** Room for a few ML-DSA cosignatures beside the one that is used. */
const MAX_ANSWER_BYTES = 32 << 10;

/** Nothing is queued: the next checkpoint says all that a lost one did. */
export function openWitnesses(
  { witnesses }: Pick<CourierConfiguration, 'witnesses'>,
  isTrial = false,
): CourierService {
  if (witnesses === undefined) return { methods: {} };
  const { urls, caFile, timeoutMs } = witnesses;
  const ca = caFile === undefined ? undefined : readFileSync(caFile, 'utf8');
  if (isTrial && ca !== undefined) checkRoots(ca, "the witnesses'");
  const addCheckpoint = async ({ url }: { readonly url: string }, body: Buffer) => {
    if (!urls.includes(url)) throw new Error('the courier knows no such witness');
    const signal = AbortSignal.timeout(timeoutMs);
    const answer = await post(new URL(`${url.replace(/\/$/, '')}/add-checkpoint`), body, {
      ca,
      signal,
    }).catch((cause: Error) => {
      throw new Error(reasonOf(signal.aborted ? signal.reason : cause), { cause });
    });
    if (answer === undefined) throw new Error('its answer is too long');
    return answer;
  };
  return { methods: { 'witness.add-checkpoint': addCheckpoint } };
}

/** Follows no redirect. Undefined: the answer is too long. */
async function post(url: URL, body: Buffer, options: { ca: string | undefined; signal: AbortSignal }) {
  const request = url.protocol === 'https:' ? requestHttps : requestHttp;
  const sent = request(url, { ...options, method: 'POST', headers: { 'user-agent': 'lastmile-courier' } });
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    sent.on('response', resolve).on('error', reject).end(body);
  });
  let answer = Buffer.alloc(0);
  for await (const piece of response) {
    answer = Buffer.concat([answer, piece]);
    if (answer.length > MAX_ANSWER_BYTES) return undefined;
  }
  return { status: response.statusCode, body: answer.toString('utf8') };
}
