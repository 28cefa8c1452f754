/** Records the data of acceptances.ts. */

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { addClient } from '../../../broker/server/dev/add-client.ts';
import { loopbackConnectionSettings } from '../../../broker/server/dev/client-profiles.ts';
import { keyDigest } from '../../fakes/certificates/renewal-request.ts';
import { type At, operator, refusal, status, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';
import {
  ACCEPTED_READ_KEY,
  ACCEPTED_RISKS,
  type AcceptanceRecord,
  DESK_KEYS,
  DISMISSED_PROFILE,
  GRANTED,
  HOST_OWNERS_ROLE,
} from './acceptances.ts';
import { connectWithToken, mintJobToken } from './ci-job.ts';
import { replaceVersion } from './record-encrypted-data.ts';
import type { Release } from './release.ts';
import { HOST } from './renewals-and-quorums.ts';

/** Call it before the broker starts. */
export async function prepareDismissal(directory: string): Promise<void> {
  const reach = loopbackConnectionSettings({ workloadsPort: 0, controlPort: 0 });
  await addClient(directory, { name: DISMISSED_PROFILE, spiffeId: HOST }, reach);
  const policy = readFileSync(join(directory, 'policy.yaml'), 'utf8');
  await putFile({ directory }, 'policy.yaml', policy.replace(/^roles:\n/m, `$&${HOST_OWNERS_ROLE}`));
}

/** Call it after `turnRenewalOn`, while every member has run. */
export async function leaveAcceptances(
  release: Release,
  at: At,
  plaintext: Buffer,
): Promise<AcceptanceRecord> {
  await using admin = await operator(at);
  await editYaml(at, (yaml) => yaml.set('accepted_risks', ACCEPTED_RISKS));
  await reload(admin);
  for (const key of Object.values(DESK_KEYS))
    await admin.admin('CreateKey', { key, purpose: 'encrypt', algorithms: ['A256GCM'] });
  await acceptRead(release, at, plaintext);
  return { dismissedKey: await dismissLine(release, at), ...(await grantAccess(release, at)) };
}

/** Presents one bearer token with two keys. The alarm outlasts only a broker that is killed. */
export async function leaveCarriedAlarm(at: At): Promise<void> {
  const token = await mintJobToken();
  await using job = await connectWithToken(at, () => token);
  await job.identity();
  await refusal(
    connectWithToken(at, () => token).then((thief) => thief.identity().finally(() => thief.close())),
  );
  await using admin = await operator(at);
  // The broker stores an alarm when it is read.
  const { alarms } = await status(admin);
  if (!alarms.some(({ id }) => id === 'credential-wrong-holder'))
    throw new Error('the replay raised no alarm');
}

async function acceptRead(release: Release, at: At, plaintext: Buffer): Promise<void> {
  const key = ACCEPTED_READ_KEY;
  const ciphertext = await replaceVersion(release, at, key, plaintext);
  await using ledger = await workload(at, 'ledger');
  await ledger.decrypt({ key, ciphertext });
  await release.lastmile(at, `keys destroy ${key}@1 --accept-reads --reason replaced --as operator`);
}

async function dismissLine(release: Release, at: At): Promise<string> {
  const firstKey = keyDigest(readFileSync(join(at.directory, `pki/${DISMISSED_PROFILE}.key`), 'utf8'));
  await using admin = await operator(at);
  const config = readFileSync(join(at.directory, 'lastmile.yaml'), 'utf8');
  // Only a line that has stopped can be dismissed, which takes 60% of its lifetime.
  await editYaml(at, (yaml) => yaml.set('renewal', { workloads: [HOST], lifetime: '1m', grace: '2s' }));
  await reload(admin);
  await release.lastmile(at, `identity renew --as ${DISMISSED_PROFILE}`);
  await putFile(at, 'lastmile.yaml', config);
  await reload(admin);
  while (!(await status(admin)).alarms.some(({ about }) => about.includes(firstKey))) await sleep(500);
  await release.lastmile(at, `ca dismiss ${firstKey} --reason retired --as operator`);
  return firstKey;
}

/** A standalone broker is told the author of the edit. A cluster activates a proposal. */
async function grantAccess(release: Release, at: At): Promise<Omit<AcceptanceRecord, 'dismissedKey'>> {
  const beforeGrant = new Date().toISOString();
  const atOnce = existsSync(join(at.directory, 'secrets/cluster.key')) ? ' --at-once' : '';
  await release.lastmile(
    at,
    `workload add orders --key orders/jwt --allow sign --spiffe-id ${GRANTED}${atOnce} --as operator`,
  );
  await using admin = await operator(at);
  return { beforeGrant, grantPolicy: (await status(admin)).policyHash };
}
