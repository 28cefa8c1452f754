/** Relays `add-checkpoint` requests (c2sp.org/tlog-witness) to witnesses and returns their responses unparsed. */

import { request } from '../../../common/http/http-client.ts';
import { readPemFileSync } from '../../../common/text/read-file.ts';
import type { EgressProcessConfiguration } from '../protocol.ts';
import { reasonOf } from './outbound/delivery-error.ts';
import { checkRoots } from './outbound/roots.ts';
import type { EgressService } from './service.ts';

/** Leaves space for a few ML-DSA cosignatures besides the one that is used. */
const MAX_ANSWER_BYTES = 32 << 10;

/** Requests are not queued, because the next checkpoint supersedes a lost one. */
export function openWitnesses(
  { witnesses, egress }: Pick<EgressProcessConfiguration, 'witnesses' | 'egress'>,
  isDryRun = false,
): EgressService {
  if (witnesses === undefined) return { methods: {} };
  const { urls, caFile, timeoutMs } = witnesses;
  const ca = caFile === undefined ? undefined : readPemFileSync(caFile);
  if (isDryRun && ca !== undefined) checkRoots(ca, "the witnesses'");
  const addCheckpoint = async ({ url }: { readonly url: string }, body: Buffer) => {
    if (!urls.includes(url)) throw new Error('the egress process does not know this witness');
    const answer = await request(
      new URL(`${url.replace(/\/$/, '')}/add-checkpoint`),
      { egress, tls: { ca }, headers: { 'user-agent': 'lastmile-courier' }, body, timeoutMs },
      async ({ status, read }) => ({ status, body: await read(MAX_ANSWER_BYTES) }),
    ).catch((cause: Error) => {
      throw new Error(reasonOf(cause), { cause });
    });
    if (answer.body.length > MAX_ANSWER_BYTES) throw new Error('its response is too long');
    return { status: answer.status, body: answer.body.toString('utf8') };
  };
  return { methods: { 'witness.add-checkpoint': addCheckpoint } };
}
