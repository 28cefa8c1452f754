/** Formats, parses and verifies receipts (c2sp.org/tlog-proof@v1), which prove offline that an entry is in a log. */

import { type TreeHead, verifyCheckpoint } from './checkpoint.ts';
import { decodeBase64, HASH_BYTES, leafHash, parseCount, TlogError } from './hash.ts';
import { splitKeyLists, TrustedKeys } from './key-list.ts';
import type { VerifierKey } from './note.ts';
import { verifyInclusion } from './proof.ts';

interface TlogProof {
  /** Application data that the checkpoint's signature does not cover. Lastmile stores the log's key lists here. */
  readonly extra?: Uint8Array | undefined;
  readonly leafIndex: number;
  readonly hashes: readonly Uint8Array[];
  /** The complete signed note. */
  readonly checkpoint: string;
}

const HEADER = 'c2sp.org/tlog-proof@v1';
const MAX_HASHES = 64;
/** The header, `extra`, `index` and the hashes. */
const MAX_LINES = 3 + MAX_HASHES;

export function formatTlogProof(proof: TlogProof): string {
  const extra = proof.extra === undefined ? '' : `extra ${proof.extra.toBase64()}\n`;
  const hashes = proof.hashes.map((hash) => `${hash.toBase64()}\n`).join('');
  return `${HEADER}\n${extra}index ${proof.leafIndex}\n${hashes}\n${proof.checkpoint}`;
}

export function parseTlogProof(text: string): TlogProof {
  const split = text.indexOf('\n\n');
  if (split < 0) throw new TlogError('proof has no checkpoint');
  const lines = text.slice(0, split).split('\n', MAX_LINES + 1);
  if (lines.shift() !== HEADER) throw new TlogError(`proof does not begin with ${HEADER}`);
  const extra =
    lines[0]?.startsWith('extra ') === true ? decodeBase64(lines.shift()!.slice('extra '.length)) : undefined;
  const index = lines.shift();
  if (index?.startsWith('index ') !== true) throw new TlogError('proof has no index');
  if (lines.length > MAX_HASHES) throw new TlogError('proof has more than 64 hashes');
  const hashes = lines.map((line) => {
    const hash = decodeBase64(line);
    if (hash.length !== HASH_BYTES) throw new TlogError('a hash in the proof is not 32 bytes');
    return hash;
  });
  return {
    extra,
    leafIndex: parseCount(index.slice('index '.length)),
    hashes,
    checkpoint: text.slice(split + 2),
  };
}

/** Verifies that `entry` is in a log signed by one of `keys`. @throws TlogError naming the failed step */
export function verifyTlogProof(proof: TlogProof, entry: Uint8Array, keys: readonly VerifierKey[]): TreeHead {
  return verifyTlogProofOfLeaf(proof, leafHash(entry), keys);
}

/** Like `verifyTlogProof`, given only the 32-byte leaf hash. @throws TlogError */
export function verifyTlogProofOfLeaf(
  proof: TlogProof,
  leaf: Uint8Array,
  keys: readonly VerifierKey[],
): TreeHead {
  const head = signedHeadOf(proof, keys);
  requireInclusion(proof, leaf, head);
  return head;
}

/** The first half of `verifyTlogProof`. @throws TlogError unless one of `keys`, or a successor, signed the checkpoint */
export function signedHeadOf(
  { checkpoint, extra }: Pick<TlogProof, 'checkpoint' | 'extra'>,
  keys: readonly VerifierKey[],
): TreeHead {
  // Reject retired keys at any tree size, because a receipt does not prove that its tree is part of the log's history.
  return verifyCheckpoint(checkpoint, new TrustedKeys(keys, splitKeyLists(extra)).current);
}

/** The second half of `verifyTlogProof`. @throws TlogError */
export function requireInclusion({ leafIndex, hashes }: TlogProof, leaf: Uint8Array, head: TreeHead): void {
  if (!verifyInclusion(leafIndex, head.treeSize, leaf, head.rootHash, hashes)) {
    throw new TlogError('the entry is not at that index of the log');
  }
}
