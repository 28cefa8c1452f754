/** Votes on the approvers' pages with a passkey, which needs no SPIFFE ID. */

import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { contentProof } from '../../../../broker/approvals/request/approval-request.ts';
import { type Passkey, passkeyAssertion } from '../../../fakes/approvals/passkey.ts';
import type { RunningInstance } from '../../../fakes/instance/instance.ts';
import { send } from '../../../journeys/rotation/http.ts';

export async function voteOnPages(
  { directory, pagesPort }: RunningInstance,
  passkey: Passkey,
  verdict: 'approve' | 'reject',
  id: string,
): Promise<void> {
  const origin = `https://localhost:${pagesPort}`;
  const ca = readFileSync(join(directory, 'pki/ca.crt'));
  let cookie = '';
  const call = async (path: string, body: object) => {
    const headers = { origin, cookie, 'content-type': 'application/json' };
    const response = await send(`${origin}/api/${path}`, { ca, headers }, body);
    cookie = response.headers['set-cookie']?.[0].split(';')[0] ?? cookie;
    return JSON.parse(response.content).body;
  };
  const sign = (challenge: Buffer) => passkeyAssertion(passkey, { challenge, origin, rpId: 'localhost' });

  const { challenge } = await call('sign-in-challenge', {});
  await call('sign-in', sign(Buffer.from(challenge, 'base64url')));
  if (verdict === 'reject') return call('reject', { id, reason: 'generated' });
  const { document, hasAttachment } = await call('approval', { id });
  const attached = hasAttachment ? await call('attachment', { id }) : undefined;
  const proof = attached && contentProof(id, Buffer.from(attached.content, 'base64'));
  return call('approve', {
    id,
    contentProof: proof,
    ...sign(hash('sha256', `lastmile-act-v1\0${document}`, 'buffer')),
  });
}
