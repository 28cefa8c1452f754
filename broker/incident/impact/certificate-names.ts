/** The digests by which entries name the certificates in a file. */

import { hash, X509Certificate } from 'node:crypto';
import { pemCertificates } from '../../common/text/pem.ts';
import { parseCertificate } from '../../identity/x509/certificate.ts';
import { possibleTwinsOf } from '../../identity/x509/twin.ts';
import type { Suspect } from './report.ts';

/** Every CA in the file, or the leaf of a chain as a credential. @param file PEM or DER @throws Error when it holds no such thing */
export function suspectsIn(kind: 'ca' | 'credential', file: Buffer): Suspect[] {
  const { blocks, isCutOff } = pemCertificates([file.toString()]);
  if (isCutOff) throw new Error('a certificate is cut off');
  const certificates = (blocks.length > 0 ? blocks : [file]).map((one) => new X509Certificate(one));
  const wanted = certificates.filter(({ ca }) => ca === (kind === 'ca'));
  if (wanted.length === 0) throw new Error(`it has no certificate of a ${kind === 'ca' ? 'CA' : 'workload'}`);
  return wanted.map(({ raw, publicKey, signatureAlgorithm }) => {
    if (kind === 'ca')
      return { kind, name: hash('sha256', publicKey.export({ type: 'spki', format: 'der' })) };
    const twins = signatureAlgorithm?.startsWith('ecdsa')
      ? possibleTwinsOf(raw, parseCertificate(raw).signature)
      : [];
    return { kind, name: hash('sha256', raw), aliases: twins.map((twin) => hash('sha256', twin)) };
  });
}
