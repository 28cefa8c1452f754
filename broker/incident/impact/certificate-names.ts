/** Computes the digests that identify a file's certificates in audit entries. */

import { hash, X509Certificate } from 'node:crypto';
import { spiffeIdOrUndefined } from '../../../policy/rule/scope.ts';
import { alternativeNamesOf } from '../../common/text/alternative-names.ts';
import { pemCertificates } from '../../common/text/pem.ts';
import { credentialKeyOf } from '../../identity/credential-key.ts';
import { parseCertificate } from '../../identity/x509/certificate.ts';
import { possibleMalleatedCertificates } from '../../identity/x509/malleability.ts';
import type { Suspect } from './report.ts';

/** Returns every CA, or for `credential` every leaf, in a PEM or DER file. @throws Error if there is none */
export function suspectsIn(kind: 'ca' | 'credential', file: Buffer): Suspect[] {
  const { blocks, isCutOff } = pemCertificates([file.toString()]);
  if (isCutOff) throw new Error('a certificate is cut off');
  const certificates = (blocks.length > 0 ? blocks : [file]).map((one) => new X509Certificate(one));
  const wanted = certificates.filter(({ ca }) => ca === (kind === 'ca'));
  if (wanted.length === 0) throw new Error(`it has no certificate of a ${kind === 'ca' ? 'CA' : 'workload'}`);
  return wanted.map((certificate) => {
    const { raw, publicKey, signatureAlgorithm } = certificate;
    if (kind === 'ca')
      return { kind, name: hash('sha256', publicKey.export({ type: 'spki', format: 'der' })) };
    const twins = signatureAlgorithm?.startsWith('ecdsa')
      ? possibleMalleatedCertificates(raw, parseCertificate(raw).signature)
      : [];
    return {
      kind,
      name: hash('sha256', raw),
      aliases: twins.map((twin) => hash('sha256', twin)),
      publicKey: credentialKeyOf(publicKey),
      holder: spiffeIdOrUndefined(/URI:(spiffe:[^,]+)/.exec(alternativeNamesOf(certificate) ?? '')?.[1] ?? '')
        ?.id,
    };
  });
}
