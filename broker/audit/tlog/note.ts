/** Formats, parses and verifies signed notes (c2sp.org/signed-note) with Ed25519 and ECDSA P-256 keys. */

import { createPublicKey, hash, type KeyObject, verify } from 'node:crypto';
import { decodeBase64, equalHashes, TlogError } from './hash.ts';

export interface VerifierKey {
  readonly name: string;
  readonly type: SignatureType;
  /** First four bytes of SHA-256(name, 0x0A, type, public key). For ECDSA, only the public key is hashed. */
  readonly noteKeyId: Uint8Array;
  /** The 32 bytes of an Ed25519 key, or the DER SubjectPublicKeyInfo of an ECDSA key. */
  readonly publicKey: Uint8Array;
}

interface NoteSignature {
  readonly name: string;
  readonly noteKeyId: Uint8Array;
  /** DER for ECDSA. One text has many valid ECDSA signatures, so compare notes by their text. */
  readonly signature: Uint8Array;
}

interface Note {
  /** The signed text, ending with a newline. */
  readonly text: string;
  readonly signatures: readonly NoteSignature[];
}

/** Signature types. A key of one type is not valid for another. */
const ED25519 = 0x01;
const ECDSA = 0x02;
export const ED25519_COSIGNATURE = 0x04;
type SignatureType = typeof ED25519 | typeof ECDSA | typeof ED25519_COSIGNATURE;
export const MAX_NOTE_BYTES = 1024 * 1024;
const MAX_SIGNATURES = 100;
const SPKI_ED25519 = Buffer.from('302a300506032b6570032100', 'hex');
// Only the uncompressed form is accepted: key lists retire keys by vkey, so a key must have exactly one.
const SPKI_P256 = Buffer.from('3059301306072a8648ce3d020106082a8648ce3d03010703420004', 'hex');
// Signature lines start with an em dash.
const DASH = '\u2014';

function isKeyName(name: string): boolean {
  return name !== '' && name.isWellFormed() && !/[\s+\p{Cc}]/u.test(name);
}

function noteKeyIdOf(name: string, publicKey: Uint8Array, type: SignatureType): Uint8Array {
  const prefix = type === ECDSA ? [] : [Buffer.from(`${name}\n`), Uint8Array.of(type)];
  return hash('sha256', Buffer.concat([...prefix, publicKey]), 'buffer').subarray(0, 4);
}

export function isP256Spki(spki: Uint8Array): boolean {
  return spki.length === SPKI_P256.length + 64 && SPKI_P256.equals(spki.subarray(0, SPKI_P256.length));
}

function keyObjectOf({ type, publicKey }: VerifierKey): KeyObject {
  const key = Buffer.concat(type === ECDSA ? [publicKey] : [SPKI_ED25519, publicKey]);
  try {
    return createPublicKey({ key, format: 'der', type: 'spki' });
  } catch (cause) {
    throw new TlogError('the public key is not a point on its curve', { cause });
  }
}

/** @throws TlogError unless `spki` is the DER SubjectPublicKeyInfo of an Ed25519 or P-256 key */
export function verifierKeyFromSpki(name: string, spki: Uint8Array): VerifierKey {
  return SPKI_ED25519.equals(spki.subarray(0, SPKI_ED25519.length))
    ? makeVerifierKey(name, spki.slice(SPKI_ED25519.length))
    : makeVerifierKey(name, spki, ECDSA);
}

export function makeVerifierKey(
  name: string,
  publicKey: Uint8Array,
  type: SignatureType = ED25519,
): VerifierKey {
  if (!isKeyName(name))
    throw new TlogError(
      'a key name must not be empty or contain a space, a plus sign or a control character',
    );
  const key = { name, type, noteKeyId: noteKeyIdOf(name, publicKey, type), publicKey };
  if (type === ECDSA) {
    if (!isP256Spki(publicKey)) throw new TlogError('an ECDSA public key must be an uncompressed P-256 key');
    keyObjectOf(key);
  } else if (publicKey.length !== 32) throw new TlogError('an Ed25519 public key must be 32 bytes');
  return key;
}

/** Returns the key in the specification's vkey encoding, `name+keyid+base64`. */
export function formatVerifierKey(key: VerifierKey): string {
  return formatKeyOfType(key, key.type);
}

export function formatKeyOfType(key: VerifierKey, type: SignatureType): string {
  const typed = Buffer.concat([Uint8Array.of(type), key.publicKey]).toBase64();
  return `${key.name}+${Buffer.from(key.noteKeyId).toString('hex')}+${typed}`;
}

export function parseVerifierKey(vkey: string): VerifierKey {
  return parseKey(vkey, [ED25519, ECDSA], 'an Ed25519 or ECDSA P-256 verifier key');
}

export function parseCosignatureKey(vkey: string): VerifierKey {
  return parseKey(vkey, [ED25519_COSIGNATURE], 'an Ed25519 cosignature key (type 0x04)');
}

function parseKey(vkey: string, types: readonly SignatureType[], expected: string): VerifierKey {
  const match = /^([^+]+)\+([0-9a-f]{8})\+(.+)$/su.exec(vkey);
  if (match === null) throw new TlogError('a verifier key must have the form name+id+base64');
  const [, name, id, encoded] = match;
  const typed = decodeBase64(encoded!);
  const type = types.find((one) => one === typed[0]);
  if (type === undefined) throw new TlogError(`not ${expected}`);
  const key = makeVerifierKey(name!, typed.subarray(1), type);
  if (Buffer.from(key.noteKeyId).toString('hex') !== id)
    throw new TlogError('the id of the verifier key does not match its hash');
  return key;
}

export function formatNote(note: Note): string {
  if (!note.text.endsWith('\n')) throw new TlogError('the text of a note must end with a newline');
  let text = `${note.text}\n`;
  for (const { name, noteKeyId, signature } of note.signatures) {
    text += `${DASH} ${name} ${Buffer.concat([noteKeyId, signature]).toBase64()}\n`;
  }
  return text;
}

/** Parses a note without verifying its signatures. @throws TlogError if it is malformed */
export function parseNote(note: string): Note {
  if (note.length > MAX_NOTE_BYTES) throw new TlogError('note is larger than 1 MiB');
  if (!note.isWellFormed() || /[^\P{Cc}\n]/u.test(note)) throw new TlogError('note has a control character');
  const split = note.lastIndexOf('\n\n');
  if (split < 0 || !note.endsWith('\n')) throw new TlogError('note has no signatures');
  const lines = note.slice(split + 2, -1).split('\n');
  if (lines.length > MAX_SIGNATURES) throw new TlogError('note has more than 100 signatures');
  const signatures = lines.map((line): NoteSignature => {
    const match = /^\u2014 (\S+) (\S+)$/u.exec(line);
    const name = match?.[1];
    if (match === null || name === undefined || !isKeyName(name))
      throw new TlogError('signature line is malformed');
    const bytes = decodeBase64(match[2]!);
    if (bytes.length < 5) throw new TlogError('signature line is too short');
    return { name, noteKeyId: bytes.subarray(0, 4), signature: bytes.subarray(4) };
  });
  return { text: note.slice(0, split + 1), signatures };
}

export function verifySignature(text: string, key: VerifierKey, signature: Uint8Array): boolean {
  if (key.type === ECDSA) return verify('sha256', Buffer.from(text), keyObjectOf(key), signature);
  return signature.length === 64 && verify(null, Buffer.from(text), keyObjectOf(key), signature);
}

/** Returns the `keys` that signed, ignoring others. @throws TlogError if none did or their signature is invalid */
export function verifyNote(note: Note, keys: readonly VerifierKey[]): VerifierKey[] {
  const verified: VerifierKey[] = [];
  for (const { name, noteKeyId, signature } of note.signatures) {
    const key = keys.find((known) => known.name === name && equalHashes(known.noteKeyId, noteKeyId));
    if (key === undefined || verified.includes(key)) continue;
    if (!verifySignature(note.text, key, signature)) throw new TlogError(`the signature of ${name} is wrong`);
    verified.push(key);
  }
  if (verified.length === 0) throw new TlogError('no known key signed this note');
  return verified;
}
