/** Defines the origin extension, and reads what a certificate from one of the broker's own CA keys depends on. */

import { AsnConvert } from '@peculiar/asn1-schema';
import { AuthorityKeyIdentifier } from '@peculiar/asn1-x509';
import type { AppraisedEvidence } from '../../../policy/names/attested.ts';
import { uncheckedSpan } from '../../common/text/der.ts';
import {
  IdentityError,
  type Lineage,
  MAX_ORIGIN,
  type OwnCertificate,
  type RenewalLine,
  type Requester,
} from '../identity.ts';
import type { ParsedCertificate } from './certificate.ts';

/** A GUID under the arc that Microsoft leaves open for them. Go cannot parse the 128-bit arcs under 2.25. */
export const ORIGIN_OID = '1.2.840.113556.1.8000.2554.29816.43247.36052.17040.39532.515430.2530523.1';
export const UTF8_STRING = 0x0c;
const AUTHORITY_KEY_IDENTIFIER = '2.5.29.35';

/**
 * Returns undefined if none of the broker's keys signed a certificate of the path. Ignores the origin extension in
 * the certificates of other CAs, which could write anything there.
 * @param path a verified path, leaf first
 * @param issuerKeys the digest of the key that signed each certificate below the root
 * @throws IdentityError
 */
export function lineageOf(
  path: readonly ParsedCertificate[],
  issuerKeys: readonly string[],
  isOwnKey: (digest: string) => boolean,
): Lineage | undefined {
  const certificates: OwnCertificate[] = [];
  let origin: readonly Requester[] = [];
  for (const [i, certificate] of path.entries()) {
    const issuerKey = issuerKeys[i];
    if (issuerKey === undefined || !isOwnKey(issuerKey)) continue;
    const serial = certificate.x509.serialNumber.toLowerCase();
    certificates.push({ issuerKey, authorityKeyId: authorityKeyIdOf(certificate), serial });
    if (origin.length === 0) origin = originIn(certificate);
  }
  return certificates.length === 0 ? undefined : { certificates, origin };
}

function authorityKeyIdOf({ extensions }: ParsedCertificate): string {
  const extension = extensions.get(AUTHORITY_KEY_IDENTIFIER);
  if (extension === undefined) return '';
  try {
    const { keyIdentifier } = AsnConvert.parse(extension.der, AuthorityKeyIdentifier);
    return keyIdentifier === undefined ? '' : Buffer.from(keyIdentifier.buffer).toString('hex');
  } catch (cause) {
    throw new IdentityError('SVID_INVALID', 'the authority key identifier cannot be read', { cause });
  }
}

/** Does not check who signed the certificate. @throws IdentityError */
export function originIn({ extensions }: ParsedCertificate): readonly Requester[] {
  const extension = extensions.get(ORIGIN_OID);
  if (extension === undefined) return [];
  const der = Buffer.from(extension.der);
  const { start, end } = uncheckedSpan(der, 1);
  if (der[0] !== UTF8_STRING || end !== der.length) throw unreadable();
  if (end - start > MAX_ORIGIN.bytes) throw unreadable();
  let origin: unknown;
  try {
    origin = JSON.parse(der.toString('utf8', start));
  } catch (cause) {
    throw unreadable(cause);
  }
  if (!isListOf(origin, isRequester)) throw unreadable();
  if (origin.length > MAX_ORIGIN.requesters) throw unreadable();
  return origin as readonly Requester[];
}

function isRequester(one: Partial<Requester> | null): boolean {
  if (!isListOf(one?.digests, isText)) return false;
  if (![one.id, one.onBehalfOf ?? '', one.key ?? '', one.digests[0]].every(isText)) return false;
  if (one.line !== undefined && !(isText(one.key) && isLine(one.line))) return false;
  return isListOf(one.evidence, isEvidence) && isListOf(one.certificates, isOwnCertificate);
}

function isLine(line: Partial<RenewalLine> | null): boolean {
  if (!isListOf(line?.versions, Number.isSafeInteger)) return false;
  return isText(line.root) && Number.isSafeInteger(line.issuedAt);
}

function isEvidence(one: Partial<AppraisedEvidence> | null): boolean {
  if (!one?.claims) return false;
  return [one.kind, one.issuer, one.sub, one.digest, ...Object.values(one.claims)].every(isText);
}

function isOwnCertificate(one: Partial<OwnCertificate> | null): boolean {
  return [one?.issuerKey, one?.authorityKeyId, one?.serial].every(isText);
}

function isText(value: unknown): boolean {
  return typeof value === 'string';
}

function isListOf<T>(value: unknown, isItem: (item: T) => boolean): value is readonly T[] {
  return Array.isArray(value) && value.every(isItem);
}

function unreadable(cause?: unknown): IdentityError {
  return new IdentityError('SVID_INVALID', 'the origin extension cannot be read', { cause });
}
