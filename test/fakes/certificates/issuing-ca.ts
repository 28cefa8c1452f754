/** Sets up `payments/ca` of a publishing instance as an intermediate CA with CRLs. */

import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { CallOptions, LastmileClient } from '../../../broker/client/client.ts';
import { operator } from '../instance/instance-clients.ts';
import { crlUrlOf, ParentCa, webProfile } from './parent-ca.ts';

export const ISSUING = 'payments/ca';
const publicKey = generateKeyPairSync('ed25519').publicKey.export({ format: 'der', type: 'spki' });

export type IssuingCa = Awaited<ReturnType<typeof issuingCa>>;

/** @param client the payments workload. This process has to trust the instance (`trustInstance`) for a `verdict`. */
export async function issuingCa(
  instance: { readonly directory: string; readonly origin: string },
  client: LastmileClient,
) {
  const parent = await ParentCa.make();
  let [issuers, last] = ['', ''];
  /** Adds an issuer certificate to the active policy, beside the previous one. */
  const add = async (pem: string): Promise<void> => {
    [issuers, last] = [last + pem, pem];
    const file = join(instance.directory, 'policy.yaml');
    const profiles = `certificateProfiles:\n  - ${JSON.stringify(webProfile(issuers, instance.origin))}\n`;
    await writeFile(
      `${file}.next`,
      (await readFile(file, 'utf8'))
        .replace(/^certificateProfiles:\n(?: .*\n)+/m, profiles)
        .replace('profiles: [root]', 'profiles: [web]'),
    );
    await rename(`${file}.next`, file);
    await using admin = await operator(instance);
    await admin.admin('ReloadPolicy', {});
  };
  // Fetch the key as the operator. Otherwise a rotation would wait for the workload to fetch the next version too.
  await using first = await operator(instance);
  await add(
    await parent.certifyKey((await first.admin('GetKey', { key: ISSUING })).versions[0]!.publicKeyPem),
  );
  return {
    /** @param csr DER */
    certify: async (csr: Uint8Array): Promise<void> => add(await parent.certify(csr)),
    async issue(lifetimeSeconds = 3600, options: CallOptions = {}) {
      const request = { key: ISSUING, profile: 'web', publicKey, dnsNames: ['api.example'], lifetimeSeconds };
      const { pem, version } = await client.signCertificate(request, options);
      return { leaf: new X509Certificate(pem), version };
    },
    /** OpenSSL's verdict, using the certificate's CRL. @param origin the CRL's new origin after a restart */
    async verdict(leaf: X509Certificate, origin = instance.origin): Promise<string> {
      const response = await fetch(crlUrlOf(leaf).replace(instance.origin, origin));
      const body = new Uint8Array(await response.arrayBuffer());
      if (response.headers.get('content-type') !== 'application/pkix-crl') return String(response.status);
      return parent.verdict(leaf, issuers, body);
    },
    [Symbol.dispose]: () => parent[Symbol.dispose](),
  };
}
