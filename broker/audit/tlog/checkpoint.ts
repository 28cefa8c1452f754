/** Formats, parses and verifies checkpoints (c2sp.org/tlog-checkpoint). */

import { decodeBase64, HASH_BYTES, isCount, parseCount, TlogError } from './hash.ts';
import { parseNote, type VerifierKey, verifyNote } from './note.ts';

/** The body of a checkpoint, without its signatures. */
export interface TreeHead {
  readonly origin: string;
  readonly treeSize: number;
  readonly rootHash: Uint8Array;
}

export function formatTreeHead(head: TreeHead): string {
  if (head.origin === '' || /[\n\r]/.test(head.origin))
    throw new TlogError('an origin must be one non-empty line');
  if (!isCount(head.treeSize) || head.rootHash.length !== HASH_BYTES) throw new TlogError('not a tree head');
  return `${head.origin}\n${head.treeSize}\n${head.rootHash.toBase64()}\n`;
}

/** Extension lines are allowed and ignored. */
export function parseTreeHead(text: string): TreeHead {
  const [origin, size, root, ...rest] = text.split('\n');
  if (
    origin === undefined ||
    origin === '' ||
    size === undefined ||
    root === undefined ||
    rest.at(-1) !== ''
  ) {
    throw new TlogError('a checkpoint must have three lines');
  }
  if (rest.slice(0, -1).includes('')) throw new TlogError('a checkpoint must not have an empty line');
  const rootHash = decodeBase64(root);
  if (rootHash.length !== HASH_BYTES) throw new TlogError('a root hash must be 32 bytes');
  return { origin, treeSize: parseCount(size), rootHash };
}

/** @throws TlogError if none of the keys signed it, or its origin differs from the key's name */
export function verifyCheckpoint(note: string, keys: readonly VerifierKey[]): TreeHead {
  const parsed = parseNote(note);
  const head = parseTreeHead(parsed.text);
  requireKeyFor(head.origin, keys);
  const [key] = verifyNote(parsed, keys);
  if (head.origin !== key?.name) throw new TlogError('the checkpoint and the key belong to different logs');
  return head;
}

/** Names both logs. The origin is not authenticated, so the message never asserts that a restore took place. */
function requireKeyFor(origin: string, keys: readonly VerifierKey[]): void {
  const names = new Set(keys.map(({ name }) => name));
  if (names.size === 0 || names.has(origin)) return;
  const isRestored = [origin, ...names].some((name) => /\/restored-[0-9a-f]{16}$/.test(name));
  const hint = isRestored
    ? '; a restore starts a new log: if your operator confirms one, use the verifier key that it printed for the new log, and the earlier key for the earlier log'
    : '';
  throw new TlogError(
    `no known key signed it: the checkpoint and the key belong to different logs, ${origin.slice(0, 255)} and ${[...names].join(', ')}${hint}`,
  );
}
