/** Validates request fields without keys, policy or tokens. A `*Problem` function returns a message or undefined. */

import { hash as digestNow } from 'node:crypto';
import { type Algorithm, HASH_BYTES, parseAlgorithm } from '../../hsm-adapters/algorithms.ts';
import type { DigestedContent } from '../audit/entry/entry.ts';
import { Failure } from '../common/errors/failure.ts';
import { isSurelyText } from '../common/text/encoded-bytes.ts';
import { FACTS, sha256Text } from '../keys/algorithms.ts';
import { RESERVED_PREFIX } from '../keys/key-self-test.ts';

const MAX_MESSAGE_BYTES = 1024 * 1024;
export const MAX_PLAINTEXT_BYTES = 64 * 1024;
const MAX_ASSOCIATED_DATA_BYTES = 64 * 1024;

export interface Content {
  readonly kind: 'message' | 'digest';
  readonly bytes: Uint8Array;
}

function isReservedInput(bytes: Uint8Array): boolean {
  return (
    bytes.length >= RESERVED_PREFIX.length &&
    RESERVED_PREFIX.equals(bytes.subarray(0, RESERVED_PREFIX.length))
  );
}

export function messageProblem(message: Uint8Array, advice: string): string | undefined {
  if (message.length > MAX_MESSAGE_BYTES) return `message is over 1 MiB. ${advice}`;
  if (isReservedInput(message)) return 'message begins with a prefix that is reserved for key self-tests';
  return undefined;
}

/** Text in place of such bytes would be signed as a digest of nothing, or be called a forgery. */
export function textProblem(field: string, bytes: Uint8Array): string | undefined {
  return isSurelyText(bytes)
    ? `${field} is text, such as hex or base64: decode it, and send the bytes`
    : undefined;
}

/** Checks that the algorithm can sign this kind of content, without reading the content. */
export function signingProblem(kind: string, algorithm: string): string | undefined {
  const jose = parseAlgorithm(algorithm);
  if (jose === undefined || FACTS[jose].purpose !== 'sign')
    return 'algorithm is not a signature algorithm: use its JOSE name, such as ES256';
  return kind === 'digest' && FACTS[jose].hash === undefined
    ? `${jose} signs messages, not digests`
    : undefined;
}

/** True for a SHA-256, SHA-384 or SHA-512 digest that an ECDSA algorithm accepts only with `anyDigest`. */
export function needsAnyDigest(content: Content | undefined, algorithm: string): boolean {
  if (content?.kind !== 'digest') return false;
  const jose = parseAlgorithm(algorithm);
  const { length } = content.bytes;
  if (jose === undefined || FACTS[jose].curve === undefined || length === FACTS[jose].digestBytes)
    return false;
  return Object.values<number>(HASH_BYTES).includes(length);
}

/**
 * Returns the input for the token and the verifier. ECDSA reads a digest's leftmost bits as an integer (FIPS 186-5,
 * section 6.4.1), so cutting its end or prepending zeros keeps the signature valid for the original. Tokens differ in
 * how they treat other lengths, so they never see one.
 */
export function signingInput({ kind, bytes }: Content, jose: Algorithm): Uint8Array {
  const { hash, digestBytes } = FACTS[jose];
  if (hash === undefined) return bytes;
  if (kind === 'message') return digestNow(hash, bytes, 'buffer');
  if (bytes.length === digestBytes) return bytes;
  return Buffer.concat([Buffer.alloc(Math.max(0, digestBytes - bytes.length)), bytes], digestBytes);
}

/** @param anyDigest given if `needsAnyDigest`; returns true if the key has opted in */
export function contentProblem(
  content: Content | undefined,
  algorithm: string,
  der: boolean,
  anyDigest?: () => boolean,
): string | undefined {
  if (content === undefined) return 'neither message nor digest is given';
  const problem = signingProblem(content.kind, algorithm);
  if (problem !== undefined) return problem;
  const jose = parseAlgorithm(algorithm)!;
  const facts = FACTS[jose];
  if (der && facts.curve === undefined) return 'only ECDSA signatures have a DER form';
  if (content.kind === 'digest') {
    const asText = textProblem('digest', content.bytes);
    if (asText !== undefined) return asText;
    if (content.bytes.length === facts.digestBytes || anyDigest?.() === true) return undefined;
    const advice = anyDigest ? ", unless the key has `anyDigest: true` in the policy's `keys` section" : '';
    return `digest must be ${facts.digestBytes} bytes for ${jose}${advice}`;
  }
  return messageProblem(
    content.bytes,
    facts.hash === undefined
      ? `${jose} takes the whole message: sign a digest or manifest of it as the message`
      : `Send its ${facts.hash.toUpperCase()} digest instead`,
  );
}

/** For objects whose CKA_ALLOWED_MECHANISMS are all hash-and-sign. @throws Failure REQUEST_INVALID for a digest */
export function requireMessage({ kind, bytes }: Content): Uint8Array {
  if (kind === 'message') return bytes;
  throw new Failure(
    'REQUEST_INVALID',
    'this key only allows hashing on the token: send the message (at most 1 MiB) instead of a digest',
  );
}

export function associatedDataProblem(bytes: Uint8Array): string | undefined {
  if (bytes.length > MAX_ASSOCIATED_DATA_BYTES) return 'associated data is over 64 KiB';
  if (isReservedInput(bytes))
    return 'associated data begins with a prefix that is reserved for key self-tests';
  return undefined;
}

/** A digest from another hash is hashed again, so that it cannot pass as a SHA-256 in the audit entry. */
export function describeContent(
  content: Content,
  hash: string | undefined,
  data: Uint8Array,
): DigestedContent {
  const { kind, bytes } = content;
  const isSha256 = kind === 'digest' ? bytes.length === HASH_BYTES.sha256 : hash === 'sha256';
  const digest = kind === 'digest' ? bytes : data;
  const sha256 = isSha256 ? Buffer.from(digest).toString('base64url') : sha256Text(bytes);
  return { kind, bytes: bytes.length, sha256 };
}

/** Validates the list of algorithms that a verifier says it accepts. */
export function acceptsProblem(accepts: readonly string[]): string | undefined {
  return accepts.length > 32 || !accepts.every((name) => /^[\w+-]{1,32}$/.test(name))
    ? 'accepts is a list of at most 32 algorithms, one name in each item'
    : undefined;
}

/** Returns the content of a request that `contentProblem` has accepted. @throws Error if it has none, which is a bug */
export function validated(content: Content | undefined): Content {
  if (content === undefined) throw new Error('a request without content passed validation');
  return content;
}
