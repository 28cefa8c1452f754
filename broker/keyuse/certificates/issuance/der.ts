/** Writes the DER (X.690) that certificates, certification requests and CRLs have in common. */

import { AsnConvert } from '@peculiar/asn1-schema';
import { parseAlgorithm } from '../../../../hsm-adapters/algorithms.ts';
import { ecdsaToDer, FACTS } from '../../../keys/algorithms.ts';
import { algorithmIdentifier } from './x509-algorithms.ts';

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

/** RFC 5280, sections 4.1 and 5.1; RFC 2986, section 4.2. `signature` is the token's raw one (r‖s for ECDSA). */
export function signed(toBeSigned: Uint8Array, jose: string, signature: Uint8Array): Buffer {
  const algorithm = parseAlgorithm(jose);
  const isEcdsa = algorithm !== undefined && FACTS[algorithm].curve !== undefined;
  const bits = tagged(0x03, Uint8Array.of(0), isEcdsa ? ecdsaToDer(signature) : signature);
  return sequence(toBeSigned, encoded(algorithmIdentifier(jose)), bits);
}
