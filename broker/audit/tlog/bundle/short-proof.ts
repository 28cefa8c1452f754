/**
 * Compresses a series of inclusion proofs (RFC 9162, section 2.1.3) by omitting the upper hashes that each shares with
 * the previous one. Adjacent entries need two hashes on average instead of twenty, and each can still be verified as
 * soon as it is read.
 */

import type { TreeHead } from '../checkpoint.ts';
import { equalHashes, nodeHash } from '../hash.ts';
import { rangeHash } from '../proof.ts';
import type { ReadNode } from '../tile.ts';

const siblingOf = (index: number): number => (index % 2 === 0 ? index + 1 : index - 1);

/** Returns the proof, lowest hash first. Without `previous`, the last proof's leaf index, it is a full proof. */
export async function shortProof(
  leafIndex: number,
  previous: number | undefined,
  treeSize: number,
  read: ReadNode,
): Promise<Uint8Array[]> {
  const proof: Uint8Array[] = [];
  for (let span = 1; span < treeSize; span *= 2) {
    const index = Math.floor(leafIndex / span);
    if (previous !== undefined && index === Math.floor(previous / span)) break;
    const start = siblingOf(index) * span;
    if (start < treeSize) proof.push(await rangeHash(start, Math.min(start + span, treeSize), read));
  }
  return proof;
}

interface TreeNode {
  readonly index: number;
  readonly hash: Uint8Array;
}

/** The verified nodes on the path from the root to the most recently proven leaf. */
export class ProvenPath {
  readonly #treeSize: number;
  /** Indexed by level, starting at the leaves. */
  readonly #nodes: (TreeNode | undefined)[] = [];

  constructor({ treeSize, rootHash }: Pick<TreeHead, 'treeSize' | 'rootHash'>) {
    this.#treeSize = treeSize;
    for (let span = 1; span < treeSize; span *= 2) this.#nodes.push(undefined);
    this.#nodes.push({ index: 0, hash: rootHash });
  }

  /** True if the proof connects the leaf to a node on the path. On success, the path is updated to end at this leaf. */
  includes(leafIndex: number, leafHash: Uint8Array, proof: readonly Uint8Array[]): boolean {
    if (leafIndex >= this.#treeSize) return false;
    const below: TreeNode[] = [];
    let index = leafIndex;
    let hash = leafHash;
    for (let used = 0, span = 1; used < proof.length; span *= 2) {
      if (span >= this.#treeSize) return false;
      below.push({ index, hash });
      if (index % 2 === 1) hash = nodeHash(proof[used++]!, hash);
      else if ((index + 1) * span < this.#treeSize) hash = nodeHash(hash, proof[used++]!);
      index = Math.floor(index / 2);
    }
    const known = this.#nodes[below.length];
    if (known?.index !== index || !equalHashes(known.hash, hash)) return false;
    for (const [level, node] of below.entries()) this.#nodes[level] = node;
    return true;
  }
}
