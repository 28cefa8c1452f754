/** Validates the names that an operator wants in a CSR. Only bounded text passes, so the caller cannot get raw bytes signed. */

import { isIP } from 'node:net';
import { AsnConvert } from '@peculiar/asn1-schema';
import { Certificate, GeneralName, type Name, SubjectAlternativeName } from '@peculiar/asn1-x509';
import { lastmile } from '../../base/command-hint.ts';
import { invalid } from '../typed/invalid.ts';
import { checkText } from './issuance/certificate-names.ts';
import { SUBJECT_ATTRIBUTES, type SubjectAttribute } from './issuance/certificate-profile.ts';
import { encoded, extension } from './issuance/der.ts';
import { nameOf } from './issuance/tbs-certificate.ts';

export interface CsrNames {
  /** A DER certificate, or empty. */
  readonly like: Uint8Array;
  /** Attributes such as `CN=api`. */
  readonly subject: readonly string[];
  readonly dnsNames: readonly string[];
}

export interface CsrTemplate {
  readonly name: Name;
  /** The subject as text. */
  readonly subject: string;
  readonly extensions: readonly Uint8Array[];
  readonly alternativeNames?: string;
  /** Set for an issuer. */
  readonly nameDigest?: string;
}

const MAX_NAMES = 250;
const ALTERNATIVE_NAMES = '2.5.29.17';
const LABELS = new Map<string, string>(
  Object.entries(SUBJECT_ATTRIBUTES).map(([label, oid]) => [oid, label]),
);
/** X.520's attributes, emailAddress, UID, DC, and the jurisdiction in an EV certificate. */
const ATTRIBUTE =
  /^(2\.5\.4\.\d\d?|1\.2\.840\.113549\.1\.9\.1|0\.9\.2342\.19200300\.100\.1\.(1|25)|1\.3\.6\.1\.4\.1\.311\.60\.2\.1\.[123])$/;
const DNS_NAME = /^(?=.{1,253}$)(\*\.)?[\w-]{1,63}(\.[\w-]{1,63})*$/;

/** Returns undefined if the request names nothing. @throws Failure REQUEST_INVALID */
export function requestedTemplate(
  key: string,
  { like, subject, dnsNames }: CsrNames,
): CsrTemplate | undefined {
  const isNamed = subject.length + dnsNames.length > 0;
  if (like.length === 0 && !isNamed) return undefined;
  if (like.length > 0 && isNamed) {
    throw invalid('the CSR copies all names from the certificate, so give no subject or DNS name');
  }
  const [name, others] = isNamed
    ? [nameOf(subject.map(attributeOf)), dnsNames.map((dNSName) => new GeneralName({ dNSName }))]
    : namesIn(like);
  const attributes = [...name].flatMap((part) => [...part]);
  const count = attributes.length + others.length;
  if (count === 0 || count > MAX_NAMES) throw invalid(`a CSR needs 1 to ${MAX_NAMES} names, not ${count}`);
  const texts = attributes.map(({ type, value }) => {
    const text = value.utf8String ?? value.printableString ?? value.ia5String ?? value.teletexString ?? '';
    if (ATTRIBUTE.test(type) && /^\P{C}{1,255}$/u.test(text)) return `${LABELS.get(type) ?? type}=${text}`;
    throw invalid(
      `the subject's attribute ${type.slice(0, 64)} cannot be copied: use ${lastmile`keys csr ${key} --subject CN=NAME --dns NAME`}`,
    );
  });
  const alternativeNames = others
    .map((other) => textOf(key, other))
    .join(', ')
    .slice(0, 1024);
  // The extension is critical if the subject is empty (RFC 5280, section 4.2.1.6).
  const requested = extension(
    ALTERNATIVE_NAMES,
    texts.length === 0,
    encoded(new SubjectAlternativeName(others)),
  );
  const extensions = others.length === 0 ? [] : [requested];
  return { name, subject: texts.join(', ').slice(0, 512).toWellFormed(), alternativeNames, extensions };
}

function attributeOf(text: string): { type: SubjectAttribute; value: string } {
  const [type, ...rest] = text.split('=') as [SubjectAttribute, ...string[]];
  if (!Object.hasOwn(SUBJECT_ATTRIBUTES, type))
    throw invalid(
      `write each subject attribute as TYPE=value, with one of ${[...LABELS.values()].join(', ')}`,
    );
  checkText(type, rest.join('='));
  return { type, value: rest.join('=') };
}

function namesIn(der: Uint8Array): [Name, GeneralName[]] {
  if (der.length > 65_536) throw invalid('the certificate to copy is over 64 KiB');
  try {
    const { subject, extensions } = AsnConvert.parse(der, Certificate).tbsCertificate;
    const found = extensions?.find(({ extnID }) => extnID === ALTERNATIVE_NAMES);
    return [subject, found ? [...AsnConvert.parse(found.extnValue, SubjectAlternativeName)] : []];
  } catch (error) {
    throw invalid('copying names needs an X.509 certificate', error);
  }
}

function textOf(
  key: string,
  { dNSName, iPAddress, rfc822Name, uniformResourceIdentifier }: GeneralName,
): string {
  const text = dNSName ?? iPAddress ?? rfc822Name ?? uniformResourceIdentifier;
  if (text === undefined) {
    throw invalid(
      `only DNS names, URIs, and IP and email addresses can be copied: use ${lastmile`keys csr ${key} --subject CN=NAME --dns NAME`}`,
    );
  }
  if (iPAddress ? isIP(text) : (dNSName ? DNS_NAME : /^[!-~]{1,2048}$/).test(text)) return text;
  throw invalid(`the name ${JSON.stringify(text.slice(0, 64))} is malformed`);
}
