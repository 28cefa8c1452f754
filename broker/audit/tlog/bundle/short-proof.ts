/**
 * Inclusion proofs (RFC 6962, section 2.1.1) in a series, each without the upper hashes that it shares with the one before.
 * Neighbouring entries take two hashes on average instead of twenty, and each is still proven as soon as it is read.
 */

import type { TreeHead } from '../checkpoint.ts';
import { equalHashes, nodeHash } from '../hash.ts';
import { rangeHash } from '../proof.ts';
import type { ReadNode } from '../tile.ts';

const siblingOf = (index: number): number => (index % 2 === 0 ? index + 1 : index - 1);

/** Lowest hash first. @param previous leaf index of the proof before; undefined gives the whole proof */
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

/** The nodes between the root and the leaf that was proven last. */
export class ProvenPath {
  readonly #treeSize: number;
  /** By level, leaves first. */
  readonly #nodes: (TreeNode | undefined)[] = [];

  constructor({ treeSize, rootHash }: Pick<TreeHead, 'treeSize' | 'rootHash'>) {
    this.#treeSize = treeSize;
    for (let span = 1; span < treeSize; span *= 2) this.#nodes.push(undefined);
    this.#nodes.push({ index: 0, hash: rootHash });
  }

  /** Whether the proof leads from the leaf to a node of the path. If so, the path goes to this leaf from now on. */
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
