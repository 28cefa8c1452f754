/** Records a CA with an ML-DSA key, on the NSS of test/counterparts/newer-nss.ts. */

import { generateKeyPairSync, type KeyObject, X509Certificate } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { newerNssToken } from '../../counterparts/newer-nss.ts';
import { type At, operator, PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { ML_DSA_CA, ML_DSA_PROFILE, ML_DSA_TOKEN, type MlDsaRecord } from './dossiers-and-claims.ts';
import type { Release } from './release.ts';

const PUBLICATION = {
  address: '127.0.0.1:0',
  name: 'localhost',
  certificate: 'pki/broker.crt',
  key: 'pki/broker.key',
};

const ROOT_PROFILE = {
  id: 'pq-root',
  issuer: 'self',
  mlDsaIssuer: true,
  subject: { CN: '*' },
  validity: { max: '36500d' },
  keyUsage: ['keyCertSign', 'cRLSign'],
  ca: { pathLength: 0 },
};

/** Configures an empty third token that lasts as long as `cleanup`, and returns the directory of its database. */
export async function addNssToken(at: At, cleanup: AsyncDisposableStack): Promise<string> {
  const token = newerNssToken(ML_DSA_TOKEN, roleUsers().worker(2));
  cleanup.defer(() => rmSync(token.directory, { recursive: true }));
  await editYaml(at, (yaml) => {
    yaml.setIn(['tokens', 2], token);
    yaml.setIn(['listen', 'publication'], PUBLICATION);
  });
  return join(token.directory, 'database');
}

/** Call it on an instance with `addNssToken`. */
export async function leaveMlDsaIssuer(release: Release, at: At): Promise<Omit<MlDsaRecord, 'commit'>> {
  await using admin = await operator(at);
  async function addToPolicy(list: string, item: object): Promise<void> {
    await editYaml(at, (yaml) => yaml.addIn([list], yaml.createNode(item)), 'policy.yaml');
    await admin.admin('ReloadPolicy', {});
  }
  async function allowProfile<Profile extends { id: string }>(profile: Profile): Promise<void> {
    const rule = { workloads: [PAYMENTS], keys: [ML_DSA_CA], operations: ['sign-certificate'] };
    await addToPolicy('certificateProfiles', profile);
    await addToPolicy('rules', {
      id: `issues-${profile.id}`,
      ...rule,
      certificate: { profiles: [profile.id] },
    });
  }
  await allowProfile(ROOT_PROFILE);
  await release.lastmile(
    at,
    `keys create ${ML_DSA_CA} --purpose sign --algorithm ML-DSA-65 --token ${ML_DSA_TOKEN} --as operator`,
  );
  const selfSign = `sign-certificate ${ML_DSA_CA} --self --profile pq-root --subject CN=pq-root --as payments`;
  const root = String(new X509Certificate(await release.lastmile(at, selfSign)));
  await allowProfile({
    id: ML_DSA_PROFILE,
    issuer: root,
    mlDsaIssuer: true,
    mlDsaSubjects: true,
    names: { dns: ['*.example.org'] },
    validity: { max: '18000d' },
    keyUsage: ['digitalSignature'],
    possession: 'none',
    crl: { baseUrl: 'https://keys.example.org' },
  });

  const valid = await issue(at, generateKeyPairSync('ml-dsa-65').publicKey);
  const revoked = await issue(at, generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey);
  return { root, valid, revoked, crlNumber: (await revoke(at, revoked)).number };
}

/** Returns a PEM certificate from `ML_DSA_CA`. */
export async function issue(at: At, key: KeyObject): Promise<string> {
  await using payments = await workload(at, 'payments', { deadlineMs: 28_000 });
  const { pem } = await payments.signCertificate({
    key: ML_DSA_CA,
    profile: ML_DSA_PROFILE,
    publicKey: key.export({ format: 'der', type: 'spki' }),
    dnsNames: ['api.example.org'],
  });
  return pem;
}

/** Returns the CRL that lists the certificate. @throws Error if the broker could not sign one */
export async function revoke(at: At, pem: string) {
  await using admin = await operator(at);
  const certificates = [new X509Certificate(pem).raw];
  const request = { certificates, reasonCode: 'superseded', reason: 'renewed' };
  const { crls } = await admin.admin('RevokeCertificates', request, { deadlineMs: 60_000 });
  const crl = crls.find(({ key }) => key === ML_DSA_CA);
  if (crl?.problem !== '') throw new Error(`no current CRL: ${JSON.stringify(crls)}`);
  return crl;
}
