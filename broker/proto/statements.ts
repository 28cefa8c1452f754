/** Defines the limits and the subject format of signed statements, which the client and the broker share. */

import { hash } from 'node:crypto';

/** In one Attest request. */
export const MAX_STATEMENTS = 4;
/** The total size of those statements. */
export const MAX_STATEMENT_BYTES = 1 << 20;
export const SUBJECT: RegExp = /^(?:sha256:[0-9a-f]{64}|sha384:[0-9a-f]{96}|sha512:[0-9a-f]{128})$/;

/** Returns the SHA-2 digests of a statement's `subject` as `ALGORITHM:HEX`. */
export function subjectDigests(subjects: readonly { readonly digest: object }[]): string[] {
  const all = subjects.flatMap(({ digest }) => Object.entries(digest).map((pair) => pair.join(':')));
  return all.filter((text) => SUBJECT.test(text));
}

/** Returns `request.digest`: the SHA-256 of a message, or a digest under the SHA-2 name for its length. */
export function requestDigest(kind: 'message' | 'digest', bytes: Uint8Array): string | undefined {
  if (kind === 'message') return `sha256:${hash('sha256', bytes)}`;
  if (![32, 48, 64].includes(bytes.length)) return undefined;
  return `sha${bytes.length * 8}:${Buffer.from(bytes).toString('hex')}`;
}

/** Finds the subject that describes the workload itself: the named one, or one whose digest occurs in `identity`. */
export function ownSubject(subjects: readonly string[], named: string, identity: string): string | undefined {
  return subjects.includes(named) ? named : subjects.find((one) => identity.includes(one.split(':')[1]!));
}

export function fitsOneCredential(contents: readonly Uint8Array[]): boolean {
  if (contents.length > MAX_STATEMENTS) return false;
  return contents.reduce((sum, one) => sum + one.length, 0) <= MAX_STATEMENT_BYTES;
}

/** Names a predicate type in a challenge, which callers get before they are identified. */
export function predicateTypeDigest(predicateType: string): string {
  return hash('sha256', Buffer.from(predicateType));
}

/** Splits a file that holds one JSON object, or one on each line. */
export function splitJsonObjects(text: string): string[] {
  return text.trim().split(/(?<=\})\s*\n(?=\{)/);
}
