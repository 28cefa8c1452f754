/**
 * Parses the extensions that a CSR requests. Any that the profile does not provide is rejected by name and never
 * dropped, so an applicant can rely on getting everything it asked for.
 */

import { Attribute, BasicConstraints, KeyUsage, SubjectKeyIdentifier } from '@peculiar/asn1-x509';
import { invalid } from '../../typed/invalid.ts';
import { extendedKeyUsages } from './certificate-lint.ts';
import { type CertificateProfile, EXTENDED_KEY_USAGES } from './certificate-profile.ts';
import {
  contentOf,
  type DerValue,
  fieldsOf,
  itemsIn,
  notCanonical,
  oidOf,
  parseExactly,
  SEQUENCE,
  SET,
} from './csr-der.ts';

/** extensionRequest (RFC 2985, section 5.4.2), and Microsoft's equivalent with the same syntax. */
const EXTENSION_REQUESTS: ReadonlySet<string> = new Set(['1.2.840.113549.1.9.14', '1.3.6.1.4.1.311.2.1.14']);
/** Microsoft attributes that give the OS version, client and key provider. They request nothing and are ignored. */
const IGNORED_ATTRIBUTES: ReadonlySet<string> = new Set([
  '1.3.6.1.4.1.311.13.2.3',
  '1.3.6.1.4.1.311.21.20',
  '1.3.6.1.4.1.311.13.2.2',
]);
const NAMES: ReadonlyMap<string, string> = new Map([
  ['1.2.840.113549.1.9.2', 'unstructuredName'],
  ['1.2.840.113549.1.9.7', 'challengePassword'],
  ['1.3.6.1.5.5.7.1.24', 'tlsFeature'],
  ['2.5.29.18', 'issuerAltName'],
  ['2.5.29.30', 'nameConstraints'],
  ['2.5.29.31', 'cRLDistributionPoints'],
  ['2.5.29.32', 'certificatePolicies'],
  ['2.5.29.35', 'authorityKeyIdentifier'],
]);

const OID = {
  subjectAltName: '2.5.29.17',
  keyUsage: '2.5.29.15',
  extKeyUsage: '2.5.29.37',
  basicConstraints: '2.5.29.19',
  subjectKeyIdentifier: '2.5.29.14',
} as const;

export interface RequestedExtensions {
  /** GeneralName values, which are still to be read. */
  readonly alternativeNames: readonly DerValue[];
  /** Names from RFC 5280, section 4.2.1.3, such as `digitalSignature`. */
  readonly keyUsage: readonly string[] | undefined;
  /** OIDs. */
  readonly extKeyUsage: readonly string[] | undefined;
  readonly basicConstraints: { readonly ca: boolean; readonly pathLength: number | undefined } | undefined;
  readonly keyIdentifier: Uint8Array | undefined;
}

/** @throws Failure REQUEST_INVALID for an unknown attribute or extension, or the parser's error for malformed DER */
export function requestedExtensions(attributes: readonly DerValue[]): RequestedExtensions {
  const requests: (readonly DerValue[])[] = [];
  for (const attribute of attributes) {
    const [identifier, values] = fieldsOf(attribute, SEQUENCE, 2);
    const type = oidOf(identifier);
    if (EXTENSION_REQUESTS.has(type)) requests.push(fieldsOf(values, SET));
    else if (IGNORED_ATTRIBUTES.has(type)) parseExactly(attribute.der, Attribute);
    else throw invalid(`CSR has the attribute ${nameOf(type)}, which is not supported: leave it out`);
  }
  const [values, ...more] = requests;
  if (values === undefined) return read([]);
  if (more.length > 0 || values.length !== 1) {
    throw invalid('CSR requests extensions more than once, or has an empty extension request');
  }
  return read(fieldsOf(values[0], SEQUENCE).map(extensionOf));
}

interface Extension {
  readonly extnID: string;
  readonly value: Buffer;
}

/** RFC 5280, section 4.1. The profile decides what is critical. DER omits that field if it is false. */
function extensionOf(extension: DerValue): Extension {
  const [identifier, ...rest] = fieldsOf(extension, SEQUENCE, 3);
  if (rest.length === 2 && rest[0]?.der.toString('hex') !== '0101ff') throw notCanonical();
  return { extnID: oidOf(identifier), value: contentOf(rest.at(-1), 0x04) };
}

function read(extensions: readonly Extension[]): RequestedExtensions {
  const known = new Map<string, Buffer>();
  for (const { extnID, value } of extensions) {
    const name = Object.entries(OID).find(([, oid]) => oid === extnID)?.[0];
    if (name === undefined)
      throw invalid(`CSR asks for the extension ${nameOf(extnID)}, which is not supported: leave it out`);
    if (known.has(name)) throw invalid(`CSR requests ${name} more than once`);
    known.set(name, value);
  }
  const parsed = <T>(name: keyof typeof OID, type: new () => T): T | undefined => {
    const value = known.get(name);
    return value && parseExactly(value, type);
  };
  const listed = (name: keyof typeof OID): readonly DerValue[] | undefined => {
    const value = known.get(name);
    return value && itemsIn(value);
  };
  const constraints = parsed('basicConstraints', BasicConstraints);
  const identifier = parsed('subjectKeyIdentifier', SubjectKeyIdentifier);
  return {
    alternativeNames: listed('subjectAltName') ?? [],
    keyUsage: keyUsageNames(parsed('keyUsage', KeyUsage)),
    extKeyUsage: listed('extKeyUsage')?.map(oidOf),
    basicConstraints:
      constraints === undefined
        ? undefined
        : { ca: constraints.cA, pathLength: constraints.pathLenConstraint },
    keyIdentifier: identifier === undefined ? undefined : new Uint8Array(identifier.buffer),
  };
}

/** In bit order. */
const KEY_USAGE_BITS = [
  'digitalSignature',
  'nonRepudiation',
  'keyEncipherment',
  'dataEncipherment',
  'keyAgreement',
  'keyCertSign',
  'cRLSign',
  'encipherOnly',
  'decipherOnly',
] as const;

function keyUsageNames(usage: KeyUsage | undefined): readonly string[] | undefined {
  if (usage === undefined) return undefined;
  return [...new Uint8Array(usage.value)].flatMap((byte, at) =>
    [0, 1, 2, 3, 4, 5, 6, 7]
      .filter((bit) => (byte & (0x80 >> bit)) !== 0)
      .map((bit) => KEY_USAGE_BITS[at * 8 + bit] ?? `of bit ${at * 8 + bit}`),
  );
}

/** `own` is the subject key identifier. @throws Failure REQUEST_INVALID if a requested extension is not granted */
export function checkRequested(
  asked: RequestedExtensions,
  profile: CertificateProfile,
  own: Uint8Array,
): void {
  const usage = asked.keyUsage?.find((name) => !profile.keyUsage.some((given) => given === name));
  if (usage !== undefined) throw notGiven(`the key usage ${usage}`);
  const purposes = extendedKeyUsages(profile);
  const purpose = asked.extKeyUsage?.find((oid) => !purposes.includes(oid));
  if (purpose !== undefined) {
    const name = Object.entries(EXTENDED_KEY_USAGES).find(([, oid]) => oid === purpose)?.[0] ?? purpose;
    throw notGiven(`the purpose ${name}`);
  }
  const { basicConstraints: constraints, keyIdentifier: identifier } = asked;
  if (constraints !== undefined) {
    const { ca } = profile;
    if (constraints.ca !== (ca !== undefined))
      throw notGiven(constraints.ca ? 'a CA certificate' : 'a non-CA certificate');
    if (constraints.pathLength !== undefined && constraints.pathLength !== ca?.pathLength) {
      throw invalid(
        `CSR asks for the path length ${constraints.pathLength}, and the profile gives ${ca?.pathLength ?? 'none'}`,
      );
    }
  }
  if (identifier !== undefined && Buffer.compare(identifier, own) !== 0)
    throw invalid('CSR asks for a subjectKeyIdentifier, which the broker computes (RFC 7093): leave it out');
}

function notGiven(what: string): ReturnType<typeof invalid> {
  return invalid(`CSR asks for ${what}, which the profile does not give`);
}

function nameOf(oid: string): string {
  const name = NAMES.get(oid);
  return name === undefined ? oid : `${name} (${oid})`;
}
