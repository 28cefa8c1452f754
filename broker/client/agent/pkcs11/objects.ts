/** Builds the PKCS#11 objects of a key version and of its certificates. */

import { createHash, type KeyObject, type X509Certificate } from 'node:crypto';
import { jwkOfPublicKey } from '../../../base/jwk.ts';
import { derElement } from '../../../common/text/der.ts';
import { type Attributes, type AttributeValues, encodeAttributes } from './attributes.ts';
import { allowedMechanisms, type SigningKey } from './mechanisms.ts';
import { EMPTY } from './wire.ts';

const CKO = { CERTIFICATE: 1, PUBLIC_KEY: 2, PRIVATE_KEY: 3 };
export const CKK = { RSA: 0, EC: 3 };
const CKC_X_509 = 0;
const CATEGORY = { TOKEN_USER: 1, AUTHORITY: 2 };

const ANY_KEY: AttributeValues = { START_DATE: EMPTY, END_DATE: EMPTY, ...unset('DERIVE', 'LOCAL') };
/** The broker does not tell workloads a key's history, so LOCAL, ALWAYS_SENSITIVE and NEVER_EXTRACTABLE claim nothing. */
export const PRIVATE_KEY: AttributeValues = {
  ...ANY_KEY,
  CLASS: CKO.PRIVATE_KEY,
  PRIVATE: true,
  SIGN: true,
  SENSITIVE: true,
  ...unset('SIGN_RECOVER', 'DECRYPT', 'UNWRAP', 'EXTRACTABLE', 'ALWAYS_AUTHENTICATE'),
  ...unset('ALWAYS_SENSITIVE', 'NEVER_EXTRACTABLE', 'WRAP_WITH_TRUSTED'),
};
export const PUBLIC_KEY: AttributeValues = {
  ...ANY_KEY,
  CLASS: CKO.PUBLIC_KEY,
  VERIFY: true,
  ...unset('VERIFY_RECOVER', 'ENCRYPT', 'WRAP', 'TRUSTED'),
};
/** How both halves of a key from a pool are stored. */
export const CLAIMED: AttributeValues = { ...storage('', ''), SUBJECT: EMPTY, DESTROYABLE: Buffer.of(1) };

export interface TokenObject {
  /** Equal for the same object in every listing, so that it keeps its handle. */
  readonly identity: string;
  readonly attributes: Attributes;
  /** Only key objects have these. */
  readonly key?: SigningKey;
  readonly operation?: 'sign' | 'verify';
}

type KeyObjects = Readonly<Record<'privateKey' | 'publicKey', TokenObject>>;

export interface KeyVersion {
  readonly version: number;
  readonly algorithms: readonly string[];
  readonly publicKey: KeyObject;
}

/** Returns the private key if the workload may sign, then the public key, then the certificate chain. */
export function objectsOf(
  name: string,
  operations: readonly string[],
  version: KeyVersion,
  chain: readonly X509Certificate[],
  label: string = name,
): TokenObject[] {
  const { privateKey, publicKey } = keyObjects(name, operations.includes('verify'), version, label, {
    ...storage(label, label),
    SUBJECT: chain[0] ? namesOf(chain[0]).SUBJECT : EMPTY,
  });
  return [
    ...(operations.includes('sign') ? [privateKey] : []),
    publicKey,
    ...chain.map((certificate, at) => certificateObject(certificate, at === 0 ? label : undefined)),
  ];
}

/** Returns both halves whatever the policy allows, so that a denial never looks like a missing key. */
export function claimedObjects(name: string, version: KeyVersion, names: AttributeValues): KeyObjects {
  return keyObjects(name, true, version, `claimed ${name}`, { ...CLAIMED, ...names });
}

/** @param identity distinguishes the objects from others of the same version */
function keyObjects(
  name: string,
  mayVerify: boolean,
  { version, algorithms, publicKey }: KeyVersion,
  identity: string,
  stored: AttributeValues,
): KeyObjects {
  const { values, signatureBytes } = keyMaterial(publicKey);
  const key = { key: name, version, algorithms, signatureBytes };
  const common = {
    ...stored,
    ...values,
    ALLOWED_MECHANISMS: allowedMechanisms(algorithms),
    KEY_GEN_MECHANISM: null,
  };
  const keyObject = (operation: 'sign' | 'verify', own: AttributeValues): TokenObject => ({
    identity: `${operation} ${identity} ${version}`,
    attributes: encodeAttributes({ ...common, ...own }),
    key,
    operation,
  });
  return {
    privateKey: keyObject('sign', PRIVATE_KEY),
    publicKey: keyObject('verify', { ...PUBLIC_KEY, VERIFY: mayVerify }),
  };
}

function unset(...flags: (keyof AttributeValues)[]): AttributeValues {
  return Object.fromEntries(flags.map((flag) => [flag, false]));
}

/** Applications pair a certificate with its key by CKA_ID, so an issuer's certificate has an id of its own. */
function certificateObject(certificate: X509Certificate, keyName: string | undefined): TokenObject {
  const { fingerprint256, subject = '', raw } = certificate;
  return {
    identity: `certificate ${keyName ?? ''} ${fingerprint256}`,
    attributes: encodeAttributes({
      ...storage(keyName ?? subject.replaceAll('\n', ', '), keyName ?? raw),
      ...namesOf(certificate),
      CLASS: CKO.CERTIFICATE,
      CERTIFICATE_TYPE: CKC_X_509,
      CERTIFICATE_CATEGORY: keyName === undefined ? CATEGORY.AUTHORITY : CATEGORY.TOKEN_USER,
      TRUSTED: false,
      VALUE: raw,
    }),
  };
}

function storage(label: string, idSource: string | Buffer): AttributeValues {
  const ID = createHash('sha256').update(idSource).digest().subarray(0, 20);
  // p11-kit does not know that this attribute is a CK_BBOOL, and carries it as a byte array.
  const DESTROYABLE = Buffer.of(0);
  return {
    LABEL: Buffer.from(label),
    ID,
    TOKEN: true,
    DESTROYABLE,
    ...unset('PRIVATE', 'MODIFIABLE', 'COPYABLE'),
  };
}

function keyMaterial(publicKey: KeyObject): { values: AttributeValues; signatureBytes: number } {
  const PUBLIC_KEY_INFO = publicKey.export({ type: 'spki', format: 'der' });
  const jwk = jwkOfPublicKey(publicKey);
  const decoded = (field = ''): Buffer => Buffer.from(field, 'base64url');
  if (jwk.kty === 'RSA') {
    const [MODULUS, PUBLIC_EXPONENT] = [decoded(jwk.n), decoded(jwk.e)];
    const MODULUS_BITS = publicKey.asymmetricKeyDetails!.modulusLength!;
    const values = { KEY_TYPE: CKK.RSA, PUBLIC_KEY_INFO, MODULUS, PUBLIC_EXPONENT, MODULUS_BITS };
    return { values, signatureBytes: MODULUS.length };
  }
  const point = Buffer.concat([Buffer.of(4), decoded(jwk.x), decoded(jwk.y)]);
  const EC_POINT = Buffer.from([4, ...(point.length < 0x80 ? [] : [0x81]), point.length, ...point]);
  const EC_PARAMS = children(children(PUBLIC_KEY_INFO)[0]!)[1]!;
  const values = { KEY_TYPE: CKK.EC, PUBLIC_KEY_INFO, EC_PARAMS, EC_POINT };
  return { values, signatureBytes: point.length - 1 };
}

/** Returns fields of the TBSCertificate in DER (RFC 5280, section 4.1). */
function namesOf({ raw }: X509Certificate): Record<'SERIAL_NUMBER' | 'ISSUER' | 'SUBJECT', Buffer> {
  const fields = children(children(raw)[0] ?? EMPTY);
  const hasVersion = fields[0]?.[0] === 0xa0;
  const [SERIAL_NUMBER = EMPTY, , ISSUER = EMPTY, , SUBJECT = EMPTY] = fields.slice(Number(hasVersion));
  return { SERIAL_NUMBER, ISSUER, SUBJECT };
}

/** Splits a DER SEQUENCE into its encoded elements. */
function children(der: Buffer): Buffer[] {
  const elements: Buffer[] = [];
  let at = derElement(der, 0)?.start ?? der.length;
  for (let next = derElement(der, at); next !== undefined; next = derElement(der, at)) {
    elements.push(der.subarray(at, next.end));
    at = next.end;
  }
  return elements;
}
