/** Receipts (c2sp.org/tlog-proof@v1): the offline proof that an entry is in a log, written, read and verified. */

import { type TreeHead, verifyCheckpoint } from './checkpoint.ts';
import { decodeBase64, encodeBase64, HASH_BYTES, leafHash, parseCount, TlogError } from './hash.ts';
import { splitKeyLists, TrustedKeys } from './key-list.ts';
import type { VerifierKey } from './note.ts';
import { verifyInclusion } from './proof.ts';

/** An offline proof that an entry is in a log (c2sp.org/tlog-proof@v1): what we call a receipt. */
interface TlogProof {
  /** Application data, which the checkpoint's signature does not cover: ours is the log's key lists. */
  readonly extra?: Uint8Array | undefined;
  readonly leafIndex: number;
  readonly hashes: readonly Uint8Array[];
  /** The signed note, whole. */
  readonly checkpoint: string;
}

const HEADER = 'c2sp.org/tlog-proof@v1';
const MAX_HASHES = 64;

export function formatTlogProof(proof: TlogProof): string {
  const extra = proof.extra === undefined ? '' : `extra ${encodeBase64(proof.extra)}\n`;
  const hashes = proof.hashes.map((hash) => `${encodeBase64(hash)}\n`).join('');
  return `${HEADER}\n${extra}index ${proof.leafIndex}\n${hashes}\n${proof.checkpoint}`;
}

export function parseTlogProof(text: string): TlogProof {
  const split = text.indexOf('\n\n');
  if (split < 0) throw new TlogError('proof has no checkpoint');
  const lines = text.slice(0, split).split('\n');
  if (lines.shift() !== HEADER) throw new TlogError(`proof does not begin with ${HEADER}`);
  const extra =
    lines[0]?.startsWith('extra ') === true ? decodeBase64(lines.shift()!.slice('extra '.length)) : undefined;
  const index = lines.shift();
  if (index?.startsWith('index ') !== true) throw new TlogError('proof has no index');
  if (lines.length > MAX_HASHES) throw new TlogError('proof has more than 64 hashes');
  const hashes = lines.map((line) => {
    const hash = decodeBase64(line);
    if (hash.length !== HASH_BYTES) throw new TlogError('a hash of the proof has not 32 bytes');
    return hash;
  });
  return {
    extra,
    leafIndex: parseCount(index.slice('index '.length)),
    hashes,
    checkpoint: text.slice(split + 2),
  };
}

/**
 * Checks that `entry` is in the log that has one of `keys`, and returns the tree head that says so.
 * @throws TlogError that says which step failed
 */
export function verifyTlogProof(proof: TlogProof, entry: Uint8Array, keys: readonly VerifierKey[]): TreeHead {
  return verifyTlogProofOfLeaf(proof, leafHash(entry), keys);
}

/** The same for somebody who knows the leaf hash alone, 32 bytes. @throws TlogError */
export function verifyTlogProofOfLeaf(
  proof: TlogProof,
  leaf: Uint8Array,
  keys: readonly VerifierKey[],
): TreeHead {
  // No retired key, whatever the size: a receipt does not show that its tree is one that the log had.
  const head = verifyCheckpoint(proof.checkpoint, new TrustedKeys(keys, splitKeyLists(proof.extra)).current);
  if (!verifyInclusion(proof.leafIndex, head.treeSize, leaf, head.rootHash, proof.hashes)) {
    throw new TlogError('the entry is not at that index of the log');
  }
  return head;
}
