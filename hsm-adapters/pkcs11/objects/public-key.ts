/** Converts public keys between PKCS#11 attributes and SubjectPublicKeyInfo. */

import crypto from 'node:crypto';
import { jwkOfPublicKey, publicKeyOfJwk } from '../../../broker/base/jwk.ts';
import {
  CURVE_FACTS,
  CURVES,
  type Curve,
  type KeySpec,
  ML_DSA_FACTS,
  ML_DSA_SETS,
  type MlDsaSet,
} from '../../algorithms.ts';
import { CKP_ML_DSA } from '../cryptoki/constants.ts';

/** node:crypto does the encoding, which also checks that a point is on its curve. */

const curveOid = (curve: Curve): Buffer => Buffer.from(CURVE_FACTS[curve].oid, 'hex');

/** 1.3.6.1.4.1.11591.15.1, which named the curve before RFC 8410. Luna uses it. */
const LEGACY_ED25519_OID = Buffer.from('06092b06010401da470f01', 'hex');

/** id-Ed25519 (RFC 8410), the PrintableString `edwards25519`, which PKCS#11 v3 also allows, and the legacy name. */
export const ED25519_PARAMS: readonly [Buffer, ...Buffer[]] = [
  Buffer.from('06032b6570', 'hex'),
  Buffer.from('130c656477617264733235353139', 'hex'),
  LEGACY_ED25519_OID,
];

export function ecParams(spec: Extract<KeySpec, { type: 'ec' | 'ed25519' }>): Buffer {
  return spec.type === 'ec' ? curveOid(spec.curve) : ED25519_PARAMS[0];
}

export function curveOf(params: Buffer): Curve | undefined {
  return CURVES.find((curve) => params.equals(curveOid(curve)));
}

export function isEd25519Params(params: Buffer): boolean {
  return ED25519_PARAMS.some((known) => params.equals(known));
}

/** PKCS#11 v3.1, section 6.3.3 wraps CKA_EC_POINT in an OCTET STRING, but some modules return it bare. */
function unwrappedPoint(attribute: Buffer, pointBytes: number): Buffer | undefined {
  if (attribute.length === pointBytes) return attribute;
  const header = pointBytes < 128 ? Buffer.from([4, pointBytes]) : Buffer.from([4, 0x81, pointBytes]);
  if (attribute.length !== header.length + pointBytes) return undefined;
  return attribute.subarray(0, header.length).equals(header) ? attribute.subarray(header.length) : undefined;
}

function wrappedPoint(point: Buffer): Buffer {
  const header = point.length < 128 ? [4, point.length] : [4, 0x81, point.length];
  return Buffer.concat([Buffer.from(header), point]);
}

function spki(jwk: Record<string, string>): Uint8Array {
  return new Uint8Array(publicKeyOfJwk(jwk).export({ type: 'spki', format: 'der' }));
}

/** Throws if the bytes are not a point on the curve. */
export function ecSpki(curve: Curve, pointAttribute: Buffer): Uint8Array {
  const { bytes, inFipsMode } = CURVE_FACTS[curve];
  if (!inFipsMode && crypto.getFips() === 1) {
    throw new RangeError(`${curve} is unavailable while Node runs in FIPS mode`);
  }
  const point = unwrappedPoint(pointAttribute, 1 + 2 * bytes);
  if (point === undefined || point[0] !== 4)
    throw new RangeError('CKA_EC_POINT is not an uncompressed point');
  const x = point.subarray(1, 1 + bytes).toString('base64url');
  const y = point.subarray(1 + bytes).toString('base64url');
  return spki({ kty: 'EC', crv: curve, x, y });
}

export function ed25519Spki(pointAttribute: Buffer): Uint8Array {
  const point = unwrappedPoint(pointAttribute, 32);
  if (point === undefined) throw new RangeError('CKA_EC_POINT is not an Ed25519 point');
  return spki({ kty: 'OKP', crv: 'Ed25519', x: point.toString('base64url') });
}

export function mlDsaSet(parameterSet: number): MlDsaSet | undefined {
  return ML_DSA_SETS.find((set) => CKP_ML_DSA[set] === parameterSet);
}

/** Throws if the value has the wrong length for the parameter set. */
export function mlDsaSpki(set: MlDsaSet, value: Buffer): Uint8Array {
  return spki({ kty: 'AKP', alg: ML_DSA_FACTS[set].name, pub: value.toString('base64url') });
}

export function rsaSpki(modulus: Buffer, exponent: Buffer): Uint8Array {
  const n = withoutLeadingZeros(modulus).toString('base64url');
  return spki({ kty: 'RSA', n, e: withoutLeadingZeros(exponent).toString('base64url') });
}

export function withoutLeadingZeros(integer: Buffer): Buffer {
  let at = 0;
  while (at < integer.length - 1 && integer[at] === 0) at += 1;
  return integer.subarray(at);
}

export type PublicMaterial =
  | {
      readonly type: 'rsa';
      readonly modulus: Buffer;
      readonly exponent: Buffer;
      readonly modulusBits: number;
    }
  | { readonly type: 'ec'; readonly curve: Curve; readonly point: Buffer }
  | { readonly type: 'ed25519'; readonly point: Buffer };

/** Converts an SPKI to attribute values. Throws if it is malformed or of an unsupported type. */
export function publicMaterial(der: Uint8Array): PublicMaterial {
  const key = crypto.createPublicKey({ key: Buffer.from(der), format: 'der', type: 'spki' });
  const jwk = jwkOfPublicKey(key);
  const bytes = (field: string | undefined) => Buffer.from(field ?? '', 'base64url');
  if (jwk.kty === 'RSA') {
    const modulusBits = key.asymmetricKeyDetails?.modulusLength ?? 0;
    return { type: 'rsa', modulus: bytes(jwk.n), exponent: bytes(jwk.e), modulusBits };
  }
  const curve = CURVES.find((name) => name === jwk.crv);
  if (curve !== undefined) {
    const point = Buffer.concat([Buffer.from([4]), bytes(jwk.x), bytes(jwk.y)]);
    return { type: 'ec', curve, point: wrappedPoint(point) };
  }
  if (jwk.kty === 'OKP' && jwk.crv === 'Ed25519')
    return { type: 'ed25519', point: wrappedPoint(bytes(jwk.x)) };
  throw new RangeError(`unsupported public key type: ${key.asymmetricKeyType}`);
}
