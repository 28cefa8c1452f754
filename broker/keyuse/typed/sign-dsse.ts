/** Builds DSSE envelopes for typed signing. */

import { hash } from 'node:crypto';
import { parseAlgorithm } from '../../../hsm-adapters/algorithms.ts';
import type { Facts } from '../../../policy/decision.ts';
import { IN_TOTO_PAYLOAD_TYPE, parseStatement, type Subject } from '../../identity/statement/in-toto.ts';
import { ecdsaToDer, FACTS } from '../../keys/algorithms.ts';
import { asDisplayableText } from '../content-for-approvers.ts';
import type { BuiltContent, SigningKey, TypedRequest } from '../typed-request.ts';
import { frozen } from './facts.ts';
import { invalid } from './invalid.ts';

const MAX_PAYLOAD_BYTES = 512 * 1024;
const MAX_SUBJECTS = 256;
/** A longer canonical subject text is replaced by its digest, to keep guard history small. */
const MAX_SUBJECT_TEXT = 512;

interface DsseInput {
  readonly key: string;
  readonly version: number;
  readonly algorithm: string;
  readonly payloadType: string;
  readonly payload: Uint8Array;
}

/**
 * Returns a request for a DSSE envelope (DSSE v1.0.2) around the unmodified payload.
 *
 * Conditions see `request.dsse`, with the payload's `payloadType`, `bytes` and `sha256` (hex). An in-toto statement
 * adds `statementType`, `predicateType`, `subjects` (a list of `name` and `digest`, a map) and `subject` (all subjects'
 * digests as one canonical string, for `unique` guards). Other payload types lack these fields, so a condition on a
 * predicate does not match them.
 *
 * @throws Failure REQUEST_INVALID
 */
export function dsseRequest(input: DsseInput): TypedRequest {
  const { key, version, algorithm, payloadType, payload } = input;
  if (!/^[\x21-\x7e]{1,255}$/.test(payloadType)) {
    throw invalid('payload_type must be 1 to 255 printable ASCII characters without spaces');
  }
  if (payload.length === 0) throw invalid('payload is empty');
  if (payload.length > MAX_PAYLOAD_BYTES) throw invalid('payload is over 512 KiB');
  const facts: Facts = frozen({
    payloadType,
    bytes: BigInt(payload.length),
    sha256: hash('sha256', payload, 'hex'),
    ...(isStatement(payloadType) ? statementFacts(payload) : {}),
  });
  const body = Buffer.from(payload);
  const message = Buffer.concat([
    Buffer.from(`DSSEv1 ${payloadType.length} ${payloadType} ${body.length} `, 'ascii'),
    body,
  ]);
  return {
    operation: 'sign-dsse',
    key,
    version,
    algorithm,
    type: 'dsse',
    bytes: payload.length,
    facts,
    forApprovers: { ...facts, payload: asDisplayableText(payload) ?? { base64: body.toString('base64') } },
    build: async (signer) => ({
      content: { kind: 'message', bytes: message },
      finish: (signature) => envelope(payloadType, body, signature, signer),
    }),
  };
}

/** Rejects other spellings: verifiers ignore case, so they would accept a statement that no rule checked. */
function isStatement(payloadType: string): boolean {
  if (payloadType === IN_TOTO_PAYLOAD_TYPE) return true;
  if (payloadType.toLowerCase().startsWith(IN_TOTO_PAYLOAD_TYPE)) {
    throw invalid(`payload_type of a statement must be exactly ${IN_TOTO_PAYLOAD_TYPE}`);
  }
  return false;
}

function envelope(
  payloadType: string,
  payload: Buffer,
  signature: Uint8Array,
  signer: SigningKey,
): ReturnType<BuiltContent['finish']> {
  const algorithm = parseAlgorithm(signer.algorithm);
  // in-toto and Sigstore verifiers expect ECDSA signatures in DER.
  const isEcdsa = algorithm !== undefined && FACTS[algorithm].curve !== undefined;
  const sig = Buffer.from(isEcdsa ? ecdsaToDer(signature) : signature).toString('base64');
  return Buffer.from(
    JSON.stringify({
      payloadType,
      payload: payload.toString('base64'),
      signatures: [{ keyid: signer.kid, sig }],
    }),
  );
}

function statementFacts(payload: Uint8Array): Facts {
  const { predicate: _, ...facts } = parseStatement(payload, MAX_SUBJECTS);
  return { ...facts, subject: canonicalSubjects(facts.subjects) };
}

/** Returns the same string for the same artifacts, regardless of their order and names. */
function canonicalSubjects(subjects: readonly Subject[]): string {
  const texts = subjects.map(({ digest }) =>
    Object.entries(digest)
      .map(([algorithm, value]) => `${algorithm}:${value}`)
      .sort()
      .join('+'),
  );
  const text = [...new Set(texts)].sort().join(' ');
  return text.length <= MAX_SUBJECT_TEXT ? text : `subjects-sha256:${hash('sha256', text, 'hex')}`;
}
