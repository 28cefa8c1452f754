import { expect, it } from 'vitest';
import { readKeyProofs } from './key-proofs.ts';

/** A log of `size` self-tests, of which the one at `softwareAt` reports a software token. */
function logOf(size, softwareAt) {
  const read = { entries: 0 };
  const entryAt = (leaf) => ({
    leaf,
    kind: 'key-proof',
    key: 'k',
    version: 1,
    operation: 'prove',
    decision: 'allow',
    detail: { token: 'a', custody: leaf === softwareAt ? 'software' : 'hardware' },
  });
  const log = {
    count: async () => ({ groups: [{ values: [], count: size, firstLeaf: 0, lastLeaf: size - 1 }] }),
    async page(_filter, { from = 0, before = size }) {
      read.entries += before - from;
      const entries = Array.from({ length: before - from }, (_, i) => ({ entry: entryAt(from + i) }));
      return { entries, logSize: size, total: entries.length };
    },
  };
  return { logs: [{ log }], read };
}

it("reads only the first and the last of a busy secret key's self-tests", async () => {
  const { logs, read } = logOf(20_000, 19_999);
  const { softwareTests } = await readKeyProofs(logs, 'k', { isSecret: true });
  expect(softwareTests).toMatchObject([{ serial: 'a', leaf: 19_999 }]);
  expect(read.entries).toBe(2);
});

it.each([
  ['a key pair', false, 20_000],
  ['a quiet secret key', true, 100],
])('reads every self-test of %s', async (_, isSecret, size) => {
  const { softwareTests } = await readKeyProofs(logOf(size, 50).logs, 'k', { isSecret });
  expect(softwareTests).toMatchObject([{ leaf: 50 }]);
});
