// @module-tag heavy

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { SubjectHeads } from '../tlog/heads/subject-heads.ts';
import { splitBundle } from '../tlog/tile.ts';
import { BatchBuilder } from '../write/batch.ts';
import { canonicalize } from './canonical.ts';
import type { EntryDraft } from './entry.ts';
import { parseEntry } from './entry-format.ts';
import { JsonBytes } from './json-bytes.ts';

function written(value: unknown): string {
  // A one-byte buffer has to grow in the middle of every kind of value.
  const out = new JsonBytes(1).value(value);
  return out.buffer.toString('utf8', 0, out.length);
}

test.each(['binary', 'binary-ascii'] as const)(
  'writes the same RFC 8785 JSON as the `canonicalize` reference for random values with %s strings',
  async (stringUnit) => {
    await fc.assert(
      fc.property(fc.jsonValue({ stringUnit }), (value) => {
        expect(written(value)).toBe(canonicalize(value));
      }),
    );
  },
);

test('serialises any safe integer to the same decimal text as String()', async () => {
  const edges = Array.from({ length: 16 }, (_, power) => [10 ** power - 1, 10 ** power]).flat();
  await fc.assert(
    fc.property(fc.maxSafeInteger(), (value) => written(value) === String(value)),
    { examples: [...edges, Number.MAX_SAFE_INTEGER, Number.MIN_SAFE_INTEGER].map((value) => [value]) },
  );
});

test('sorts keys by code unit, including numeric keys, and omits undefined values', () => {
  expect(written({ a: undefined, b: -0, 10: 1, 9: [], B: {} })).toBe('{"10":1,"9":[],"B":{},"b":0}');
});

test.each([[[undefined]], [Number.NaN], ['a\ud800'], [{ '\udc00': 1 }], [1n]])(
  'throws TypeError for %o, which canonical JSON cannot represent',
  (value) => {
    expect(() => written(value)).toThrow(TypeError);
  },
);

test('an audit entry that fails midway through serialisation leaves no partial bytes in the batch', () => {
  const draft: EntryDraft = { kind: 'log', subject: 'lastmile', operation: 'log.open', decision: 'allow' };
  const builder = new BatchBuilder(0, new SubjectHeads());
  const add = (one: EntryDraft) =>
    builder.add(
      one,
      0,
      () => undefined,
      () => undefined,
    );
  add(draft);
  expect(() => add({ ...draft, version: 0.5 })).toThrow('version is not a whole number');
  add(draft);
  expect(splitBundle(builder.seal()!.body).map((bytes) => parseEntry(bytes).leaf)).toEqual([0, 1]);
});
