/** Reads the arguments of C_GenerateKeyPair, and refuses a template that no key from a pool can honour. */

import { type Algorithm, CURVE_FACTS, CURVES, type Curve } from '../../../base/algorithms.ts';
import { CKA } from '../../../base/pkcs11-attributes.ts';
import { type AttributeValues, encodeAttributes, readEntries, type TemplateEntry } from './attributes.ts';
import { fail } from './errors.ts';
import { GENERATE } from './mechanisms.ts';
import { CKK, CLAIMED, PRIVATE_KEY, PUBLIC_KEY } from './objects.ts';
import { EMPTY, NULL_MARKER, Reader } from './wire.ts';

/** The algorithm that a pool has for each curve, if any. */
const CURVE_ALGORITHMS: Readonly<Record<Curve, Algorithm | undefined>> = {
  'P-256': 'ES256',
  'P-384': 'ES384',
  'P-521': 'ES512',
  secp256k1: 'ES256K',
};
const MAX_ID_BYTES = 128;
const MAX_LABEL_BYTES = 255;
const RSA_BITS = [2048, 3072, 4096];
const RSA_EXPONENT = /^(00)*010001$/;
/** The attributes whose value the application chooses. CKA_PRIVATE has no effect, because login is optional. */
const CHOSEN = {
  RSA: [CKA.ID, CKA.LABEL, CKA.PRIVATE, CKA.MODULUS_BITS, CKA.PUBLIC_EXPONENT],
  EC: [CKA.ID, CKA.LABEL, CKA.PRIVATE, CKA.EC_PARAMS],
};
/** Many programs request these beside signing. The key gets none of them, and its attributes say so. */
const SURPLUS_USES: readonly number[] = [
  CKA.ENCRYPT,
  CKA.DECRYPT,
  CKA.WRAP,
  CKA.UNWRAP,
  CKA.DERIVE,
  CKA.SIGN_RECOVER,
  CKA.VERIFY_RECOVER,
];

export interface KeyRequest {
  readonly algorithm: string;
  readonly rsaBits?: number;
  readonly id: Buffer;
  readonly label: Buffer;
}

export function readKeyRequest(request: Reader): KeyRequest {
  const family = readFamily(request);
  const ofPublic = readEntries(request);
  const ofPrivate = readEntries(request);
  request.end();
  const common = { ...CLAIMED, KEY_TYPE: CKK[family] };
  // A program that requests another use instead of signing would spend a key that it cannot use.
  const free = [...CHOSEN[family], ...(isSet(ofPrivate, CKA.SIGN) ? SURPLUS_USES : [])];
  checkFixed('public', ofPublic, { ...common, ...PUBLIC_KEY }, free);
  checkFixed('private', ofPrivate, { ...common, ...PRIVATE_KEY }, free);
  const both = [...ofPublic, ...ofPrivate];
  const names = {
    id: readName(both, CKA.ID, MAX_ID_BYTES),
    label: readName(both, CKA.LABEL, MAX_LABEL_BYTES),
  };
  // A template does not say how an RSA key will sign, so take one that has the most common algorithm.
  const type =
    family === 'RSA' ? { algorithm: 'RS256', rsaBits: rsaBits(both) } : { algorithm: curveAlgorithm(both) };
  checkPermanent(ofPrivate, names);
  return { ...type, ...names };
}

function isSet(template: readonly TemplateEntry[], flag: number): boolean {
  return template.some(([type, wire]) => type === flag && wire[0] === 1);
}

/**
 * CKA_TOKEN defaults to false. keytool generates such a session key without a name, and then copies it to the token,
 * which the agent refuses. A program that names its key needs no copy to find it again.
 */
function checkPermanent(
  ofPrivate: readonly TemplateEntry[],
  { id, label }: Pick<KeyRequest, 'id' | 'label'>,
): void {
  if (isSet(ofPrivate, CKA.TOKEN)) return;
  if (id.length > 0 || label.length > 0) return;
  fail(
    'TEMPLATE_INCONSISTENT',
    'a pool has no session keys; request a token key with an ID or a label. keytool cannot store a key here: create it in the broker, and put its certificate in --certificates',
  );
}

function readName(template: readonly TemplateEntry[], type: number, maxBytes: number): Buffer {
  const name = chosen(template, type)?.sized() ?? EMPTY;
  if (name.length > maxBytes) {
    fail('ATTRIBUTE_VALUE_INVALID', `${nameOf(type)} is limited to ${maxBytes} bytes`);
  }
  return name;
}

function readFamily(request: Reader): keyof typeof GENERATE {
  const type = request.uint32();
  if (type !== GENERATE.RSA && type !== GENERATE.EC) {
    fail(
      'MECHANISM_INVALID',
      `mechanism 0x${type.toString(16)} is not supported; generate an RSA or ECDSA key`,
    );
  }
  // Older clients encode the absent parameter as a NULL or empty array, and newer ones leave it out.
  if ([NULL_MARKER, 0].includes(request.peekUint32())) request.uint32();
  return type === GENERATE.RSA ? 'RSA' : 'EC';
}

function checkFixed(
  half: 'public' | 'private',
  template: readonly TemplateEntry[],
  values: AttributeValues,
  free: readonly number[],
): void {
  const fixed = encodeAttributes(values);
  for (const [type, wire] of template) {
    if (free.includes(type)) continue;
    const value = fixed.get(type);
    if (value === undefined) {
      fail(
        'ATTRIBUTE_TYPE_INVALID',
        `the ${half} key cannot have ${nameOf(type)}; remove it from the template`,
      );
    }
    if (!value.wire.equals(wire)) {
      fail(
        'TEMPLATE_INCONSISTENT',
        `the ${half} key cannot have this value of ${nameOf(type)}; request a sensitive, unextractable token key with CKA_SIGN`,
      );
    }
  }
}

/** Returns the value that either template gives. A claim stores one value for both halves. */
function chosen(template: readonly TemplateEntry[], type: number): Reader | undefined {
  const [first, ...others] = template.filter(([one]) => one === type).map(([, wire]) => wire);
  if (first === undefined) return undefined;
  if (others.some((other) => !other.equals(first))) {
    fail('TEMPLATE_INCONSISTENT', `give both halves of the key pair the same ${nameOf(type)}`);
  }
  return new Reader(first);
}

function rsaBits(template: readonly TemplateEntry[]): number {
  const bits = chosen(template, CKA.MODULUS_BITS)?.ulong();
  if (bits === undefined) fail('TEMPLATE_INCOMPLETE', 'an RSA key needs CKA_MODULUS_BITS');
  if (!RSA_BITS.includes(bits)) fail('KEY_SIZE_RANGE', `an RSA key has 2048, 3072 or 4096 bits, not ${bits}`);
  const exponent = chosen(template, CKA.PUBLIC_EXPONENT)?.sized();
  if (exponent !== undefined && !RSA_EXPONENT.test(exponent.toString('hex'))) {
    fail('ATTRIBUTE_VALUE_INVALID', 'CKA_PUBLIC_EXPONENT must be 65537');
  }
  return bits;
}

function curveAlgorithm(template: readonly TemplateEntry[]): string {
  const parameters = chosen(template, CKA.EC_PARAMS)?.sized();
  if (parameters === undefined) fail('TEMPLATE_INCOMPLETE', 'an EC key needs CKA_EC_PARAMS');
  const curve = CURVES.find((name) => CURVE_FACTS[name].oid === parameters.toString('hex'));
  const algorithm = curve && CURVE_ALGORITHMS[curve];
  if (algorithm === undefined) {
    fail('CURVE_NOT_SUPPORTED', 'CKA_EC_PARAMS must be the OID of P-256, P-384, P-521 or secp256k1');
  }
  return algorithm;
}

function nameOf(type: number): string {
  const known = Object.entries(CKA).find(([, value]) => value === type);
  return known ? `CKA_${known[0]}` : `attribute 0x${type.toString(16)}`;
}
