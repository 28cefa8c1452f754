/** Extracts the signers' signatures from CMS SignedData (RFC 5652), in DER, BER, PEM or S/MIME. */

import { type AsnType, Constructed, fromBER, ObjectIdentifier, OctetString } from 'asn1js';
import { uncheckedSpan } from '../../../common/text/der.ts';
import { pastedPemBlocks } from '../../../common/text/pem.ts';
import { SEQUENCE, textIn } from '../../shared/der-items.ts';
import {
  bytesOf,
  type FileBytes,
  MIB,
  readRange,
  type SignerSignature,
  UnreadableError,
  type Verifier,
} from './reader.ts';

export const CMS_LABELS: readonly string[] = ['CMS', 'PKCS7'];
/** In hex: a SEQUENCE of any length that starts with the identifier of SignedData. */
const SIGNED_DATA = /^30(?:[0-7].|80|81..|82.{4}|83.{6}|84.{8}|85.{10})06092a864886f70d010702/;
const START_BYTES = 18;
const MIME_PART = /^Content-Type:\s*application\/(?:x-)?pkcs7-.*\n(?:.+\n){0,16}\n([\sA-Za-z0-9+/=]+)/gim;
/** Authenticode keeps further signatures in this unsigned attribute. Timestamps are in others. */
const NESTED_SIGNATURE = '1.3.6.1.4.1.311.2.4.1';
const SET = 0x31;
const CONTEXT_0 = 0xa0;
const CONTEXT_1 = 0xa1;
const INDEFINITE = 0x80;
const MAX_NESTING = 4;
/** A structure without a signer does not count against the limit on signatures. */
const MAX_STRUCTURES = 64;
const MAX_SIGNER_BYTES = MIB;
const SIGNER_LIMITS = { maxDepth: 64, maxNodes: 50_000, parseEmbedded: false };
/** OpenSSL streams content in pieces of 4 KiB. */
const MAX_PIECES = 1_000_000;

export function isCms(start: Buffer): boolean {
  return SIGNED_DATA.test(start.toString('hex', 0, START_BYTES));
}

/** Reads a binary file of one or more CMS structures. */
export function* cmsFileSignatures(
  file: FileBytes,
  verifier: Verifier = 'cms DER',
): Generator<SignerSignature> {
  let at = 0;
  let count = 0;
  do {
    if (++count > MAX_STRUCTURES) throw new UnreadableError(`it has over ${MAX_STRUCTURES} CMS structures`);
    yield* signedDataAt(file, at, { place: 'CMS', verifier }, 0);
    at = endOf(file, at);
  } while (!isPadding(file, at));
}

/** Reads PEM, S/MIME or bare base64. */
export function* cmsTextSignatures(file: FileBytes): Generator<SignerSignature> {
  const text = textIn(readRange(file, 0, file.size), 'it') ?? file.read(0, file.size).toString('latin1');
  const blocks = pastedPemBlocks(text).filter(({ label }) => CMS_LABELS.includes(label));
  const parts = [...text.replaceAll('\r\n', '\n').matchAll(MIME_PART)];
  const read = (base64: string, verifier: Verifier) =>
    cmsFileSignatures(bytesOf(Buffer.from(base64, 'base64')), verifier);
  for (const { body } of blocks) {
    if (body === undefined) throw new UnreadableError('a PEM block has no END line');
    yield* read(body, 'cms PEM');
  }
  for (const [, body = ''] of parts) {
    // A multipart message carries the content that its signature lacks.
    for (const signature of read(body, 'cms SMIME')) yield { ...signature, isDetached: false };
  }
  if (blocks.length + parts.length === 0) yield* read(text, 'cms DER');
}

/** Reads the signature block of another format, which must have a signer. */
export function* blockSignatures(
  block: Buffer,
  place: string,
  verifier: Verifier,
): Generator<SignerSignature> {
  let count = 0;
  for (const signature of signedDataAt(bytesOf(block), 0, { place, verifier }, 0)) {
    count++;
    yield signature;
  }
  if (count === 0) throw new UnreadableError(`${place} has no signer`);
}

/** Steps over the content and the certificates by offset, because attached content can have any size. */
function* signedDataAt(
  file: FileBytes,
  start: number,
  source: Pick<SignerSignature, 'place' | 'verifier'>,
  nesting: number,
): Generator<SignerSignature> {
  if (nesting > MAX_NESTING) throw new UnreadableError(`its signatures are nested over ${MAX_NESTING} deep`);
  if (!isCms(peek(file, start, START_BYTES))) {
    throw new UnreadableError('it has data that is not CMS SignedData');
  }
  const afterType = endOf(file, enter(file, start, SEQUENCE));
  const version = enter(file, enter(file, afterType, CONTEXT_0), SEQUENCE);
  const content = endOf(file, endOf(file, version));
  const afterContentType = endOf(file, enter(file, content, SEQUENCE));
  let at = endOf(file, content);
  const isDetached = afterContentType === at || headerAt(file, afterContentType).tag !== CONTEXT_0;
  for (const optional of [CONTEXT_0, CONTEXT_1]) {
    if (headerAt(file, at).tag === optional) at = endOf(file, at);
  }
  enter(file, at, SET);
  for (const signer of membersOf(parse(readRange(file, at, endOf(file, at) - at, MAX_SIGNER_BYTES)))) {
    const { signature, nested } = signerInfo(signer);
    yield { ...source, forms: [signature], isDetached };
    for (const one of nested) yield* signedDataAt(bytesOf(one), 0, source, nesting + 1);
  }
}

function parse(bytes: Buffer): AsnType {
  try {
    const { offset, result } = fromBER(bytes, SIGNER_LIMITS);
    if (offset === -1) throw new Error(result.error);
    return result;
  } catch (cause) {
    throw new UnreadableError(`its signers cannot be parsed (${(cause as Error).message})`, { cause });
  }
}

/** RFC 5652, section 5.3. The signature is the only OCTET STRING, and only unsigned attributes follow it. */
function signerInfo(signer: AsnType): { signature: Buffer; nested: Buffer[] } {
  const members = membersOf(signer);
  const signature = members.find((member) => member instanceof OctetString);
  if (signature === undefined) throw new UnreadableError('a signer has no signature');
  const attributes = members.slice(members.indexOf(signature) + 1).flatMap(membersOf);
  const nested = attributes.flatMap((attribute) => {
    const [type, ...values] = membersOf(attribute);
    const isNested = type instanceof ObjectIdentifier && type.getValue() === NESTED_SIGNATURE;
    return isNested ? values.flatMap(membersOf) : [];
  });
  return {
    signature: Buffer.from(signature.getValue()),
    nested: nested.map(({ valueBeforeDecodeView }) => Buffer.from(valueBeforeDecodeView)),
  };
}

function membersOf(value: AsnType): AsnType[] {
  if (!(value instanceof Constructed)) throw new UnreadableError('a signer is malformed');
  return value.valueBlock.value;
}

function peek(file: FileBytes, at: number, most: number): Buffer {
  return readRange(file, at, Math.min(most, file.size - at));
}

function isPadding(file: FileBytes, at: number): boolean {
  const rest = file.size - at;
  return rest <= MIB && /^[\s\0]*$/.test(readRange(file, at, rest).toString('latin1'));
}

function headerAt(file: FileBytes, at: number) {
  const bytes = peek(file, at, 10);
  const { start, end } = uncheckedSpan(bytes, 1);
  if (start > bytes.length || at + end > file.size) throw new UnreadableError('it is cut off or damaged');
  return { tag: bytes[0], start: at + start, end: at + end, isIndefinite: bytes[1] === INDEFINITE };
}

/** Returns the offset of the value's content. */
function enter(file: FileBytes, at: number, tag: number): number {
  const header = headerAt(file, at);
  if (header.tag !== tag) throw new UnreadableError('its CMS structure is malformed');
  return header.start;
}

/** Returns the offset after the value. A value of indefinite length ends with one whose tag is 0. */
function endOf(file: FileBytes, start: number): number {
  let at = start;
  let open = 0;
  for (let pieces = 0; pieces < MAX_PIECES; pieces++) {
    const { tag, end, isIndefinite } = headerAt(file, at);
    if (isIndefinite) open++;
    if (tag === 0) open--;
    if (open <= 0) return end;
    at = end;
  }
  throw new UnreadableError(`its content has over ${MAX_PIECES} pieces`);
}
