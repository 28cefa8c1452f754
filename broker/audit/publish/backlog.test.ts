import { hash } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { runsOf } from '../../../test/fakes/runner/property-runs.ts';
import type { EntryRow } from '../write/batch.ts';
import { Backlog } from './backlog.ts';

const hashOf = (entry: Uint8Array): Buffer => hash('sha256', entry, 'buffer');

function bundled(entries: readonly Buffer[]): Buffer {
  return Buffer.concat(entries.flatMap((entry) => [Buffer.of(entry.length >> 8, entry.length), entry]));
}

function add(backlog: Backlog, entries: readonly Buffer[]): void {
  const rows = entries.map((entry) => ({ hash: hashOf(entry).toString('base64url') }) as EntryRow);
  backlog.add({ body: bundled(entries), rows });
}

test('the buffer of unpublished entries behaves like a plain array under random appends and removals', async () => {
  const step = fc.record({
    added: fc.oneof(fc.nat(5), fc.constant(2000)),
    length: fc.constantFrom(1, 300, 700),
    droppedShare: fc.constantFrom(0, 0.3, 1),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 8 }), (steps) => {
      const backlog = new Backlog();
      const model: Buffer[] = [];
      for (const [round, { added, length, droppedShare }] of steps.entries()) {
        const entries = Array.from({ length: added }, (_, i) =>
          Buffer.alloc(length + (i % 3), `${round} ${i}`),
        );
        add(backlog, entries);
        model.push(...entries);
        backlog.drop(model.splice(0, Math.floor(model.length * droppedShare)).length);
        expect([backlog.size, backlog.bytes]).toEqual([model.length, bundled(model).length]);
        expect(backlog.bundled().equals(bundled(model))).toBe(true);
        expect(backlog.entries(1, 4)).toEqual(model.slice(1, 4));
        expect(model.every((entry, i) => hashOf(entry).equals(backlog.hash(i)))).toBe(true);
      }
    }),
    { numRuns: runsOf(25) },
  );
});

test('the buffer of unpublished audit entries returns only the entries that it holds when a read is out of range', () => {
  const backlog = new Backlog();
  const entries = ['a', 'b'].map((text) => Buffer.from(text));
  add(backlog, entries);
  expect(backlog.entries(-5, 9)).toEqual(entries);
  expect([backlog.entries(-5, -4), backlog.entries(2, 3), backlog.entries(2, 1)]).toEqual([[], [], []]);
});

test('data read from the buffer of unpublished audit entries is not corrupted by later appends or removals', () => {
  const backlog = new Backlog();
  const first = [Buffer.from('first')];
  add(backlog, first);
  add(backlog, [Buffer.from('other')]);
  const copies = backlog.entries(0, 1);
  backlog.drop(1);
  expect(copies).toEqual(first);

  const lent = backlog.bundled();
  add(backlog, Array(10).fill(Buffer.alloc(60_000)));
  expect(lent).toEqual(bundled([Buffer.from('other')]));
});
