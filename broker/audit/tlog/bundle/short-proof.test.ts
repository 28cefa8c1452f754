import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { combine, leafHash } from '../hash.ts';
import { inclusionProof } from '../proof.ts';
import { ProvenPath, shortProof } from './short-proof.ts';

const LEAVES = Array.from({ length: 70 }, (_, n) => leafHash(Uint8Array.of(n)));
const read = async (level: number, index: number) =>
  combine(LEAVES.slice(index << level, (index + 1) << level));

it('an inclusion proof that omits hashes known from the previous proof is a prefix of the full proof and verifies only its leaf', async () => {
  const property = fc.property(
    fc.integer({ min: 1, max: LEAVES.length }),
    fc.array(fc.nat()),
    async (treeSize, picks) => {
      const path = new ProvenPath({ treeSize, rootHash: combine(LEAVES.slice(0, treeSize)) });
      let previous: number | undefined;
      for (const leaf of picks.map((pick) => pick % treeSize)) {
        const proof = await shortProof(leaf, previous, treeSize, read);
        expect(proof).toEqual((await inclusionProof(leaf, treeSize, read)).slice(0, proof.length));
        expect(path.includes(leaf, LEAVES[leaf ^ 1]!, proof)).toBe(false);
        expect([...LEAVES.keys()].filter((at) => path.includes(at, LEAVES[leaf]!, proof))).toEqual([leaf]);
        previous = leaf;
      }
    },
  );
  await fc.assert(property, { numRuns: 50 });
});
