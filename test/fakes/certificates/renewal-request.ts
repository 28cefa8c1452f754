/** Builds a RenewCertificateRequest from the text of attestation.proto, without the product's code. */

import { createPublicKey, generateKeyPairSync, hash, sign, X509Certificate } from 'node:crypto';
import type { PemPair } from '../../../broker/server/ca/pki.ts';

const spkiOf = (keyPem: string) => createPublicKey(keyPem).export({ type: 'spki', format: 'der' });

export const keyDigest = (keyPem: string): string => hash('sha256', spkiOf(keyPem));

export function newKeyPem(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return String(privateKey.export({ type: 'pkcs8', format: 'pem' }));
}

export function renewalRequest(old: PemPair, keyPem: string) {
  const certificate = hash('sha256', new X509Certificate(old.certificatePem).raw);
  const input = Buffer.from(['lastmile-renew-v1', certificate, keyDigest(keyPem)].join('\n'));
  const signature = (key: string) => sign('sha256', input, { key, dsaEncoding: 'ieee-p1363' });
  return {
    publicKey: spkiOf(keyPem),
    oldKeySignature: signature(old.keyPem),
    newKeySignature: signature(keyPem),
    clientTimeMs: 0,
    requireValidAtClientTime: false,
    trustedRoots: [],
  };
}
