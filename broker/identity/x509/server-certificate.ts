/** The certificate and key that a listener shows to its clients. */

import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { pemCertificates, unusedSuffix } from '../../common/text/pem.ts';

/** Certificate and key cannot be shown to clients: what is wrong, for the operator. */
export class ServerCertificateError extends Error {
  override readonly name = 'ServerCertificateError';
}

/** What a listener shows to its clients: believed to belong together, not to be trusted by anybody. */
export interface ServerCertificate {
  /** PEM, as they were read. */
  readonly certificate: string;
  readonly key: string;
  /** Leaf first. */
  readonly chain: readonly X509Certificate[];
  /** Of the certificate of the chain that ends first. Milliseconds since the epoch. */
  readonly notBefore: number;
  readonly notAfter: number;
  /** The leaf's only URI name, which is a SPIFFE ID where it is an X.509-SVID. */
  readonly uri: string | undefined;
}

/**
 * Certificates of a PEM text, each read.
 *
 * @throws ServerCertificateError when there is none, one cannot be read, or one is cut off, as while a file is written
 */
function certificatesOf(pem: string): readonly [X509Certificate, ...X509Certificate[]] {
  const { blocks, isCutOff, unused } = pemCertificates([pem], 'serverAuth');
  if (isCutOff) throw new ServerCertificateError('it ends in the middle of a certificate');
  const [first, ...others] = blocks.map((block, i) => {
    try {
      return new X509Certificate(block);
    } catch (cause) {
      throw new ServerCertificateError(`certificate ${i + 1} of it cannot be read`, { cause });
    }
  });
  if (first === undefined)
    throw new ServerCertificateError(`it holds no PEM certificate${unusedSuffix(unused)}`);
  return [first, ...others];
}

/**
 * Reads what a listener is to show, and tries it as the listener will: what OpenSSL would refuse there (a key that is too
 * small, above all) is refused here.
 *
 * @throws ServerCertificateError when they cannot be read, or do not belong together. Time plays no part: see `lifetimeOf`
 */
export function readServerCertificate(certificate: string, key: string): ServerCertificate {
  const chain = certificatesOf(certificate);
  const [leaf] = chain;
  if (!leaf.checkPrivateKey(privateKey(key)))
    throw new ServerCertificateError(
      'the certificate is of another key: the two files do not belong together',
    );
  try {
    createSecureContext({ cert: certificate, key, minVersion: 'TLSv1.3' });
  } catch (cause) {
    throw new ServerCertificateError(`TLS cannot use it: ${openSslReason(cause)}`, { cause });
  }
  const soonest = chain.reduce((first, other) => (end(other) < end(first) ? other : first));
  const uris = (leaf.subjectAltName ?? '').split(', ').filter((name) => name.startsWith('URI:'));
  return {
    certificate,
    key,
    chain,
    notBefore: soonest.validFromDate.getTime(),
    notAfter: end(soonest),
    uri: uris.length === 1 ? uris[0]?.slice('URI:'.length) : undefined,
  };
}

function privateKey(pem: string): KeyObject {
  try {
    return createPrivateKey(pem);
  } catch (cause) {
    throw new ServerCertificateError(
      'the key is no PEM private key that can be read; one with a passphrase cannot be used',
      { cause },
    );
  }
}

function end(certificate: X509Certificate): number {
  return certificate.validToDate.getTime();
}

function openSslReason(error: unknown): string {
  const { reason, message } = error as Error & { reason?: string };
  return reason ?? message;
}
