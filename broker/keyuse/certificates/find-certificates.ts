/** Finds the certificates that an operator identifies by serial or supplies as DER. */

import { X509Certificate } from 'node:crypto';
import { AsnConvert } from '@peculiar/asn1-schema';
import { Certificate } from '@peculiar/asn1-x509';
import { alternativeNamesOf } from '../../common/text/alternative-names.ts';
import type {
  CertificateRow,
  CertificateStore,
  IssuedCertificate,
} from '../../state/tables/certificate-rows.ts';
import { invalid } from '../typed/invalid.ts';
import { nameDigestOf } from './issuance/issuer.ts';
import { certificateDisplayName } from './issuance/tbs-certificate.ts';
import type { IssuerKey } from './issuer-keys.ts';

/** A generous bound on rows per serial. Two tries of one request share a serial if their tokens have different keys. */
const MAX_ROWS_PER_SERIAL = 16;

/**
 * A certificate without a row is `adopted` if an issuer's key verifies it: it predates the rows, or a holder of the
 * PIN issued it. Those from other issuers, or expired by `liveAt` (Unix milliseconds), are `unknown`.
 * @throws Failure REQUEST_INVALID for a malformed serial or certificate
 */
export async function findCertificates(
  store: CertificateStore,
  issuers: readonly IssuerKey[],
  named: { readonly serials: readonly string[]; readonly certificates: readonly Uint8Array[] },
  liveAt: number,
) {
  const rows = new Map<number, CertificateRow>();
  const adopted = new Map<string, IssuedCertificate>();
  const unknown: string[] = [];
  for (const one of [...named.serials, ...named.certificates.map(read)]) {
    const isSerial = typeof one === 'string';
    const serial = serialOf(isSerial ? one : one.x509.serialNumber);
    const withSerial = await store.select({ serial, liveAt }, MAX_ROWS_PER_SERIAL);
    const ours = isSerial ? undefined : adopt(one.x509, serial, issuers);
    // A forger could copy the serial of a certificate that expires sooner, and so leave the CRL too early.
    const found = withSerial.filter(
      ({ issuerName, notAfter }) =>
        isSerial || (issuerName === one.issuerName && notAfter >= (ours?.notAfter ?? 0)),
    );
    for (const row of found) rows.set(row.change, row);
    if (found.length > 0) continue;
    if (ours === undefined || ours.notAfter < liveAt) unknown.push(serial);
    else adopted.set(`${ours.authorityKeyId} ${serial}`, ours);
  }
  return { rows: [...rows.values()], adopted: [...adopted.values()], unknown };
}

/** Normalises hex as OpenSSL prints it, in either case and with or without colons. */
function serialOf(text: string): string {
  const [, digits] = /^0*([0-9a-f]{1,40})$/.exec(text.toLowerCase().replaceAll(':', '')) ?? [];
  if (digits === undefined)
    throw invalid(`a serial is up to 40 hexadecimal digits, and not ${JSON.stringify(text.slice(0, 64))}`);
  return digits.length % 2 === 0 ? digits : `0${digits}`;
}

function read(der: Uint8Array): { readonly x509: X509Certificate; readonly issuerName: string } {
  try {
    const x509 = new X509Certificate(der);
    return { x509, issuerName: nameDigestOf(AsnConvert.parse(x509.raw, Certificate).tbsCertificate.issuer) };
  } catch (cause) {
    throw invalid('a certificate cannot be read', cause);
  }
}

function adopt(
  x509: X509Certificate,
  serial: string,
  issuers: readonly IssuerKey[],
): IssuedCertificate | undefined {
  const signer = issuers.find(({ issuer }) => x509.checkIssued(issuer.x509) && x509.verify(issuer.publicKey));
  if (signer === undefined) return undefined;
  const { issuer, version } = signer;
  const notBefore = x509.validFromDate.getTime();
  return {
    serial,
    authorityKeyId: Buffer.from(issuer.keyIdentifier).toString('hex'),
    issuerName: issuer.nameDigest,
    profile: '',
    name: certificateDisplayName(alternativeNamesOf(x509) ?? x509.subject ?? ''),
    notBefore,
    notAfter: x509.validToDate.getTime(),
    key: version.name,
    version: version.version,
    workload: '',
    credential: '',
    issuedAt: notBefore,
  };
}
