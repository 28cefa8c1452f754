import { hash } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { TlogError } from '../hash.ts';
import { type Commitment, commitmentOf, HEADS_OPERATION } from './commitment.ts';
import { type HeadProof, HeadsMap, type SubjectHead, verifyHeadProof } from './heads-map.ts';

const headOf = (n: number, seq = 0): SubjectHead => ({
  subject: `spiffe://example.org/é${n}`,
  seq,
  head: hash('sha256', `${n} ${seq}`, 'base64url'),
  leaf: 2 ** 40 + n,
});

// A literal implementation of docs/reference/audit-formats.md.
const H = (prefix: number, ...parts: Buffer[]) =>
  hash('sha256', Buffer.concat([Buffer.of(prefix), ...parts]), 'buffer');
const u64 = (n: number) => Buffer.from(n.toString(16).padStart(16, '0'), 'hex');
const key = ({ subject }: SubjectHead) => H(2, Buffer.from(subject));
const value = ({ seq, head, leaf }: SubjectHead) => H(3, u64(seq), Buffer.from(head, 'base64url'), u64(leaf));
function tree(heads: SubjectHead[], depth = 0): Buffer {
  if (heads.length < 2) return heads[0] ? H(4, key(heads[0]), value(heads[0])) : Buffer.alloc(32);
  const side = (bit: number) =>
    heads.filter((head) => ((key(head)[depth >> 3]! >> (7 - (depth % 8))) & 1) === bit);
  return H(5, tree(side(0), depth + 1), tree(side(1), depth + 1));
}

it("the Merkle tree of callers' latest audit entries has the documented root, and its old versions still give valid proofs", async () => {
  await fc.assert(
    fc.property(fc.array(fc.uniqueArray(fc.nat(20)), { maxLength: 5 }), (rounds) => {
      const model = new Map<number, SubjectHead>();
      let newest = new HeadsMap();
      const versions = rounds.map((round, seq) => {
        for (const n of round) model.set(n, headOf(n, seq));
        newest = newest.with(round.map((n) => headOf(n, seq)));
        return { map: newest, heads: new Map(model) };
      });
      for (const { map, heads } of versions) {
        expect([map.root, map.subjects]).toEqual([
          tree([...heads.values()]).toString('base64url'),
          heads.size,
        ]);
        for (let n = 0; n <= 20; n++) {
          const { subject } = headOf(n);
          const proven = verifyHeadProof(map.root, subject, map.prove(subject));
          expect(proven && { subject, ...proven }).toEqual(heads.get(n));
        }
      }
    }),
    { numRuns: 40 },
  );
});

const mine = headOf(3, 7);
const map = new HeadsMap().with(Array.from({ length: 20 }, (_, n) => headOf(n, 7)));
const proof: HeadProof = map.prove(mine.subject);
const { siblings } = proof;

it.each(
  Object.entries({
    'an earlier head': { siblings, head: { ...proof.head, seq: 6 } },
    'a number as text': { siblings, head: { ...proof.head, seq: '7' } },
    'no head': { siblings },
    "its own head as another's": {
      siblings,
      other: { key: key(mine).toString('base64url'), value: value(mine).toString('base64url') },
    },
    "another's path": map.prove(headOf(4).subject),
    'a shorter path': { ...proof, siblings: siblings.slice(1) },
    'padded hashes': { ...proof, siblings: siblings.map((text) => `${text}=`) },
    'an unknown member': { ...proof, more: 1 },
    nothing: null,
  }),
)('rejects a forged chain head proof with %s', (_, forged) => {
  expect(() => verifyHeadProof(map.root, mine.subject, forged)).toThrow(TlogError);
});

it("trusts the root hash over each caller's latest audit entry only if the broker recorded it, not a workload", () => {
  const detail = { root: map.root, subjects: 20 };
  const entry = { kind: 'log', subject: 'lastmile', operation: HEADS_OPERATION, leaf: 9, time: 't', detail };
  expect(commitmentOf(entry)).toEqual<Partial<Commitment>>({ leaf: 9, time: 't', ...detail });
  expect(commitmentOf({ ...entry, subject: mine.subject })).toBeUndefined();
  expect(() => commitmentOf({ ...entry, detail: null })).toThrow('malformed');
});
