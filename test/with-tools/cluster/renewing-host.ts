/** A host that renews its certificate at the members of a cluster, with a stock gRPC client. */

import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import { unaryMethod } from '../../../broker/client/unary-method.ts';
import { createCa } from '../../../broker/server/ca/pki.ts';
import { keyDigest, newKeyPem, renewalRequest } from '../../fakes/certificates/renewal-request.ts';
import {
  type At,
  issueSvid,
  rawCall,
  rawClient,
  readProfile,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';

const HOST = 'spiffe://example.org/hosts/app';

const bootstrap = await createCa('Lastmile bootstrap CA 1', 'example.org', Date.now());

export async function allowRenewal(directory: string, lifetime: string): Promise<void> {
  const at = { directory };
  await appendFile(join(directory, readProfile(at, 'payments').trustBundle), bootstrap.certificatePem);
  await appendFile(
    join(directory, 'policy.yaml'),
    `\n  - { id: hosts, workloads: ["${HOST}"], operations: [random] }\n`,
  );
  await editYaml(at, (yaml) => yaml.set('renewal', { workloads: [HOST], lifetime, grace: '2s' }));
}

/** The host never stores a response, so each call of `renew` after the first is a retry. It returns the expiry. */
export async function newHost(issuer: At) {
  const first = await issueSvid(issuer, 'host', { spiffeId: HOST }, { ca: bootstrap });
  const { path, request, response } = unaryMethod('Attestation', 'RenewCertificate');
  const payload = request.encode(renewalRequest(first, newKeyPem()));
  async function renew(at: At): Promise<number> {
    await putFile(at, 'pki/host.crt', first.certificatePem);
    await putFile(at, 'pki/host.key', first.keyPem);
    const client = rawClient(at, 'payments', 'target', { svid: 'host' });
    const { ok, code, details } = await rawCall(client, path, payload, 60_000);
    client.close();
    expect(code, details).toBe(0);
    return Number(response.decode(ok).notAfterMs);
  }
  return { firstKey: keyDigest(first.keyPem), renew };
}
