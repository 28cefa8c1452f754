/** Writes the DER (X.690) that certificates, certification requests and CRLs have in common. */

import { AsnConvert, AsnObjectIdentifierConverter } from '@peculiar/asn1-schema';
import { parseAlgorithm } from '../../../../hsm-adapters/algorithms.ts';
import { ecdsaToDer, FACTS } from '../../../keys/algorithms.ts';
import { algorithmIdentifier } from './x509-algorithms.ts';

export const PRINTABLE_STRING = 0x13;
/** The tags of GeneralName (RFC 5280, section 4.2.1.6). */
export const NAME_TAGS = { dns: 0x82, uri: 0x86, email: 0x81 } as const;

export function tagged(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  const digits: number[] = [];
  for (let left = length; left > 0; left >>>= 8) digits.unshift(left & 0xff);
  const header = length < 0x80 ? [tag, length] : [tag, 0x80 | digits.length, ...digits];
  return Buffer.concat([Buffer.from(header), ...parts]);
}

export function sequence(...parts: readonly Uint8Array[]): Buffer {
  return tagged(0x30, ...parts);
}

/** Encodes a non-negative INTEGER from hex digits without leading zero octets. */
export function integer(hex: string): Buffer {
  const even = hex.length % 2 === 0 ? hex : `0${hex}`;
  return tagged(0x02, Buffer.from(/^[0-7]/.test(even) ? even : `00${even}`, 'hex'));
}

/** Encodes a `@peculiar/asn1-x509` value. */
export function encoded(value: object): Buffer {
  return Buffer.from(AsnConvert.serialize(value));
}

const encodings = new WeakMap<object, Buffer>();

/** Like `encoded`, for a value that never changes. The library takes longer to encode a value than a token to sign. */
export function encodedOnce(value: object): Buffer {
  return encodings.getOrInsertComputed(value, encoded);
}

const identifiers = new Map<string, Buffer>();

/** Caches every result for the life of the process, so `oid` must not come from a request. */
export function objectIdentifier(oid: string): Buffer {
  return identifiers.getOrInsertComputed(oid, () =>
    Buffer.from(AsnObjectIdentifierConverter.toASN(oid).toBER()),
  );
}

/** RFC 5280, section 4.1. DER omits `critical` if it is false. */
export function extension(oid: string, isCritical: boolean, value: Uint8Array): Buffer {
  const critical = isCritical ? [tagged(0x01, Uint8Array.of(0xff))] : [];
  return sequence(objectIdentifier(oid), ...critical, tagged(0x04, value));
}

export function authorityKeyIdentifier(keyIdentifier: Uint8Array): Buffer {
  return extension('2.5.29.35', false, sequence(tagged(0x80, keyIdentifier)));
}

/** Encodes Unix milliseconds as UTCTime through 2049, and as GeneralizedTime after that (RFC 5280, section 4.1.2.5). */
export function time(at: number): Buffer {
  const text = new Date(at).toISOString().replaceAll(/[-:T]|\.\d+/g, '');
  return text < '2050' ? tagged(0x17, Buffer.from(text.slice(2))) : tagged(0x18, Buffer.from(text));
}

/** RFC 5280, sections 4.1 and 5.1; RFC 2986, section 4.2. `signature` is the token's raw one (r‖s for ECDSA). */
export function signed(toBeSigned: Uint8Array, jose: string, signature: Uint8Array): Buffer {
  const algorithm = parseAlgorithm(jose);
  const isEcdsa = algorithm !== undefined && FACTS[algorithm].curve !== undefined;
  const bits = tagged(0x03, Uint8Array.of(0), isEcdsa ? ecdsaToDer(signature) : signature);
  return sequence(toBeSigned, encodedOnce(algorithmIdentifier(jose)), bits);
}
