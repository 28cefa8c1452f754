/** An instance that has issued two JWTs and a certificate, for the review tests. */

import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type RunningInstance, startInstance } from './instance.ts';
import { operator, workload } from './instance-clients.ts';
import { makePerson } from './instance-people.ts';

const WORKLOADS = 'workloads: ["spiffe://example.org/ns/payments/sa/*"]';
const POLICY = `version: 1
roles:
  - { id: own-keys, members: ["spiffe://example.org/human/ann"], allow: { methods: [Audit.*], scope: { keys: [r/jwt] } } }
groups: { release: [ann] }
rules:
  - { id: mints, ${WORKLOADS}, keys: [r/jwt], operations: [sign-jwt], jwt: { maxLifetime: 2h }, limits: [{ max: 10, per: 1m, by: key }] }
  - { id: certifies, ${WORKLOADS}, keys: [r/ca], operations: [sign-certificate], certificate: { profiles: [root] } }
  - { id: forgotten, ${WORKLOADS}, keys: ["r/*"], operations: [decrypt], dormant-after: 90d }
  - { id: releases, ${WORKLOADS}, keys: [r/release], operations: [sign], quorum: { approvals: 1, of: release, within: 1h, uses: 5, covers: rule } }
certificateProfiles:
  - { id: root, issuer: self, subject: { CN: Root }, validity: { max: 30d }, keyUsage: [keyCertSign], ca: {} }
approvers:
`;

/** The certificate is in `issued/` of its directory. `ann` approves, and audits one key. */
export async function startReviewed(): Promise<RunningInstance> {
  const instance = await startInstance({
    prepare: async (directory) =>
      writeFile(join(directory, 'policy.yaml'), POLICY + (await makePerson(directory, 'ann')).block),
  });
  try {
    await using admin = await operator(instance);
    await using client = await workload(instance, 'payments');
    for (const key of ['r/jwt', 'r/ca', 'r/release', 'r/box'])
      await admin.admin('CreateKey', { key, algorithms: [key === 'r/box' ? 'A256GCM' : 'ES256'] });
    for (const lifetimeSeconds of [60, 7200])
      await client.signJwt({ key: 'r/jwt', claims: { sub: 'a' }, lifetimeSeconds });
    const { pem } = await client.signCertificate({ key: 'r/ca', profile: 'root', publicKey: 'self' });
    await mkdir(join(instance.directory, 'issued'));
    await writeFile(join(instance.directory, 'issued/root.pem'), pem);
    return instance;
  } catch (error) {
    await instance.stop();
    throw error;
  }
}
