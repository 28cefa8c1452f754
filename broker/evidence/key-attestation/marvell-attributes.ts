/**
 * Parses the signed part of a Marvell LiquidSecurity attestation. All numbers are big-endian.
 *
 *     response header: status (4), flags (4), size of the whole file (4), size of the buffer (4), then more fields
 *     buffer:          version (2), flags (2), offset of the first object (2), offset of the second or 0 (2), objects
 *     object:          handle (4), number of attributes (4), their size (4), attributes
 *     attribute:       type (4), size (4), value
 */

import { MalformedError } from './der-values.ts';

export const SIGNATURE_BYTES = 256;
const RESPONSE_HEADER_BYTES = 16;
const BUFFER_HEADER_BYTES = 8;
const OBJECT_HEADER_BYTES = 12;
const ATTRIBUTE_HEADER_BYTES = 8;

const CLASS = 0x0000;
const EXTRACTABLE = 0x0162;
const LOCAL = 0x0163;
const NEVER_EXTRACTABLE = 0x0164;
/** The extended key check value. For a key pair, it is the SHA-256 of the DER SubjectPublicKeyInfo. */
const EKCV = 0x1003;
const PUBLIC_KEY = 2;
const PRIVATE_KEY = 3;

type Attributes = ReadonlyMap<number, Buffer>;

interface PrivateKey {
  readonly publicKeySha256: string;
  readonly isGenerated: boolean;
  readonly isExportable: boolean;
}

/** Recognises an attestation by the size in its header. */
export function isMarvellAttestation(bytes: Buffer): boolean {
  if (bytes.length < RESPONSE_HEADER_BYTES + SIGNATURE_BYTES) return false;
  return bytes.readUInt32BE(8) === bytes.length;
}

/** @param signed an attestation without its signature @throws MalformedError */
export function readPrivateKey(signed: Buffer): PrivateKey {
  const objects = objectsIn(bufferOf(signed)).map(attributesOf);
  const privateKey = objects.at(-1);
  if (privateKey === undefined || classOf(privateKey) !== PRIVATE_KEY) {
    throw new MalformedError('its last object is not a private key, and only key pairs can be matched');
  }
  const digest = attribute(privateKey, EKCV, 32);
  for (const publicKey of objects.slice(0, -1)) {
    if (classOf(publicKey) !== PUBLIC_KEY) throw new MalformedError('its first object is not a public key');
    if (!attribute(publicKey, EKCV, 32).equals(digest)) {
      throw new MalformedError('its two objects name different keys');
    }
  }
  const isExtractable = flag(privateKey, EXTRACTABLE);
  const isNeverExtractable = flag(privateKey, NEVER_EXTRACTABLE);
  return {
    publicKeySha256: digest.toString('hex'),
    isGenerated: flag(privateKey, LOCAL),
    isExportable: isExtractable || !isNeverExtractable,
  };
}

function bufferOf(signed: Buffer): Buffer {
  const header = slice(signed, 0, RESPONSE_HEADER_BYTES);
  if (header.readUInt32BE(0) !== 0) throw new MalformedError('it reports a failed command');
  const start = signed.length - header.readUInt32BE(12);
  if (start < RESPONSE_HEADER_BYTES) throw new MalformedError('its attributes overlap its header');
  return signed.subarray(start);
}

function objectsIn(buffer: Buffer): Buffer[] {
  const header = slice(buffer, 0, BUFFER_HEADER_BYTES);
  const first = header.readUInt16BE(4);
  const second = header.readUInt16BE(6);
  if (first !== BUFFER_HEADER_BYTES) throw new MalformedError('its first object does not follow its header');
  if (second === 0) return [buffer.subarray(first)];
  return [buffer.subarray(first, second), buffer.subarray(second)];
}

function attributesOf(object: Buffer): Attributes {
  const header = slice(object, 0, OBJECT_HEADER_BYTES);
  const list = slice(object, OBJECT_HEADER_BYTES, header.readUInt32BE(8));
  const attributes = new Map<number, Buffer>();
  let at = 0;
  for (let left = header.readUInt32BE(4); left > 0; left--) {
    const head = slice(list, at, ATTRIBUTE_HEADER_BYTES);
    const type = head.readUInt32BE(0);
    if (attributes.has(type)) throw new MalformedError(`it has the attribute 0x${type.toString(16)} twice`);
    const value = slice(list, at + head.length, head.readUInt32BE(4));
    attributes.set(type, value);
    at += head.length + value.length;
  }
  if (object.subarray(OBJECT_HEADER_BYTES + at).some((byte) => byte !== 0)) {
    throw new MalformedError('it has data after the attributes of an object');
  }
  return attributes;
}

function slice(bytes: Buffer, start: number, size: number): Buffer {
  if (start + size > bytes.length) throw new MalformedError('a part of it is cut off');
  return bytes.subarray(start, start + size);
}

function attribute(attributes: Attributes, type: number, size: number): Buffer {
  const value = attributes.get(type);
  if (value?.length !== size) {
    throw new MalformedError(`its attribute 0x${type.toString(16)} is missing or has the wrong size`);
  }
  return value;
}

function classOf(attributes: Attributes): number {
  return attribute(attributes, CLASS, 1).readUInt8();
}

function flag(attributes: Attributes, type: number): boolean {
  const value = attribute(attributes, type, 1).readUInt8();
  if (value > 1) throw new MalformedError(`its attribute 0x${type.toString(16)} is neither true nor false`);
  return value === 1;
}
