// @module-tag heavy

import { hash } from 'node:crypto';
import { DatabaseSync } from 'node:sqlite';
import * as fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import { draftOf } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { formatEntry } from '../../../../test/fakes/audit/entry-text.ts';
import { runsOf } from '../../../../test/fakes/runner/property-runs.ts';
import type { EntryDraft } from '../../entry/entry.ts';
import { MissingError } from '../../tlog/published.ts';
import type { Dimension } from '../dimensions.ts';
import { conditionsOf, type Filter } from '../filter.ts';
import { allEntries, countAll, firstEntries, type LogQueries, type PageRequest } from '../queries.ts';
import { BLOCK_ROWS, BlockBuilder } from './block.ts';
import { BlockStore } from './block-store.ts';
import { Search, type SearchOptions } from './search.ts';
import { SearchIndex } from './search-index.ts';

const SIZE = 2 * BLOCK_ROWS + 300;
const digest = (n: number): string => hash('sha256', String(n), 'base64url');
/** The clock is set back for every 97th entry. */
const timeOf = (n: number): string =>
  new Date(Date.UTC(2026, 2, 1) + (n % 97 === 0 ? n - 5000 : n) * 61_237).toISOString();

/** Builds the n-th entry and its expected dimension values, independently of the code under test. */
function made(n: number): { readonly fields: EntryDraft; readonly has: Record<string, readonly string[]> } {
  const day = [timeOf(n).slice(0, 10)];
  if (n < 3) {
    const subject = `approver/a${n}`;
    const fields = draftOf('', { kind: 'approval', subject, key: 'k/0', detail: { approver: `a${n}` } });
    return { fields, has: { workload: [subject], key: ['k/0'], approver: [`a${n}`], day } };
  }
  const token = n % 5 === 0 ? ['t0', 't1'] : [`t${n % 3}`];
  const votes = n % 50 === 0 ? [n % 3, (n + 1) % 3] : [];
  const run = String(Math.floor(n / 4));
  const isAttested = n % 2 === 0;
  const fields = draftOf(`w${n % 7}`, {
    key: n % 13 === 0 ? undefined : `k/${Math.floor(n / 3000)}`,
    version: 2,
    rule: `r${n % 300}`,
    peer: `2001:db8::${n % 2}:${n}`,
    attempts: [...token, token[0]!].map((serial) => ({
      token: serial,
      outcome: 'ok',
      performed: 'yes',
      micros: 1,
    })),
    attested: isAttested ? { evidence: [{ issuer: 'ci', claims: { run }, digest: `e${n}` }] } : undefined,
    output: { kind: 'signature', bytes: 64, sha256: digest(n % 5000) },
    inputs: votes.length > 0 ? { pinned: 1, approval: { id: 'x', votes }, rules: { subject: 'for' } } : {},
  });
  const has = {
    workload: [fields.subject],
    key: [fields.key ?? ''],
    version: votes.length > 0 ? ['1', '2'] : ['2'],
    rule: votes.length > 0 ? [fields.rule!, 'for'] : [fields.rule!],
    peer: [`2001:db8::${n % 2}`],
    token,
    output: [digest(n % 5000)],
    day,
    ...(votes.length > 0 && { approver: votes.map((vote) => `a${vote}`) }),
    ...(isAttested && { evidence: [`e${n}`], 'claim:ci:run': [run] }),
  };
  return { fields, has };
}

const bytesOf = (fields: EntryDraft, leaf: number) =>
  Buffer.from(formatEntry(fields, { leaf, time: timeOf(leaf), salt: '', seq: 0, prev: '' }));
const ROWS = Array.from({ length: SIZE }, (_, leaf) => ({ ...made(leaf), leaf, time: timeOf(leaf) }));
const BYTES = ROWS.map(({ fields, leaf }) => bytesOf(fields, leaf));
const valuesIn = (leaf: number, dimension: string) => ROWS[leaf]!.has[dimension] ?? [''];

function opened(bytes: readonly (Uint8Array | undefined)[] = BYTES) {
  const db = new DatabaseSync(':memory:');
  const warnings: string[] = [];
  const index = new SearchIndex(new BlockStore(db, 0), (message) => warnings.push(message));
  const source = {
    size: () => bytes.length,
    prunedBefore: () => 0,
    readBundle: vi.fn(async (at: number) => bytes.slice(at * 256, at * 256 + 256)),
  };
  return {
    db,
    index,
    source,
    warnings,
    ask: (options?: SearchOptions) => new Search(index, source, options),
  };
}

async function leaves(log: LogQueries, filter: Filter, request?: PageRequest): Promise<number[]> {
  const found: number[] = [];
  for await (const { leafIndex } of allEntries(log, filter, request)) found.push(leafIndex);
  return found;
}

describe('indexed search', () => {
  function test(filter: Filter): (leaf: number) => boolean {
    const { since = '', until = '9' } = filter;
    const [conditions, any, all, not] = [
      conditionsOf(filter),
      filter.anyOf?.map(test),
      filter.allOf?.map(test),
      filter.not && test(filter.not),
    ];
    return (leaf) =>
      conditions.every(({ dimension, values }) =>
        valuesIn(leaf, dimension).some((one) => values.includes(one)),
      ) &&
      ROWS[leaf]!.time >= since &&
      ROWS[leaf]!.time < until &&
      any?.some((one) => one(leaf)) !== false &&
      all?.every((one) => one(leaf)) !== false &&
      not?.(leaf) !== true;
  }
  const anyLeaf = fc.oneof(fc.nat(SIZE - 1), fc.constantFrom(0, 50, BLOCK_ROWS - 1, BLOCK_ROWS));
  const anyDimension = fc.constantFrom(...(Object.keys(made(50).has) as Dimension[]));
  const { filter: anyFilter } = fc.letrec<{ filter: Filter }>((tie) => ({
    filter: fc.oneof(
      { maxDepth: 2 },
      fc
        .tuple(anyDimension, fc.array(anyLeaf, { maxLength: 3 }))
        .map(([name, like]) => ({ [name]: like.map((leaf) => valuesIn(leaf, name)[0]!) })),
      fc.record({ since: anyLeaf.map(timeOf), until: anyLeaf.map(timeOf) }, { requiredKeys: [] }),
      fc.record({ anyOf: fc.array(tie('filter'), { maxLength: 3 }) }),
      fc.record({ allOf: fc.array(tie('filter'), { maxLength: 2 }), not: tie('filter') }),
    ),
  }));

  it.each(['written', 'read back'])(
    'matches a linear scan when entries are indexed as they are %s',
    { timeout: 60_000 },
    async (how) => {
      const { index, ask } = opened();
      if (how === 'written') index.add(ROWS);
      const groupings = fc.uniqueArray(anyDimension, { maxLength: 4 });
      const property = fc.property(
        anyFilter,
        groupings,
        anyLeaf,
        fc.boolean(),
        fc.boolean(),
        async (filter, by, edge, oldestFirst, isHurried) => {
          const range = edge % 2 === 0 ? { from: edge, before: SIZE } : { from: 0, before: edge };
          const log = ask({ stopAt: isHurried ? 0 : undefined });
          const expected = [...ROWS.keys()].slice(range.from, range.before).filter(test(filter));
          const found = await leaves(log, filter, { ...range, oldestFirst });
          expect((oldestFirst ? found : found.reverse()).join()).toBe(expected.join());

          const members = new Map<string, number[]>();
          for (const leaf of expected) {
            const ids = by.reduce(
              (all, name) => all.flatMap((id) => valuesIn(leaf, name).map((value) => [...id, value])),
              [[]] as string[][],
            );
            for (const id of ids) members.getOrInsert(id.join(), []).push(leaf);
          }
          const lines = [...members].map(([id, own]) => {
            const times = own.map((leaf) => ROWS[leaf]!.time).sort();
            return [id, own.length, times[0], times.at(-1), own[0], own.at(-1)].join();
          });
          const { groups, total } = await countAll(log, filter, by, range);
          expect(total).toBe(expected.length);
          expect(
            groups
              .map((g) => [g.values, g.count, g.firstAt, g.lastAt, g.firstLeaf, g.lastLeaf].join())
              .sort(),
          ).toEqual(lines.sort());
        },
      );
      await fc.assert(property, { numRuns: runsOf(12) });
    },
  );
});

it('answers counts from the index alone, and reads no index block when searching for a value that never occurs', async () => {
  const { index, source, ask } = opened();
  index.add(ROWS);
  expect((await countAll(ask(), {}, ['workload', 'key', 'operation', 'rule'])).total).toBe(SIZE);
  const get = vi.spyOn(index.store, 'get');
  expect(await leaves(ask(), { kind: 'key-use', operation: 'log.key-list' })).toEqual([]);
  expect([source.readBundle.mock.calls, get.mock.calls]).toEqual([[], []]);
  // This dimension has too many values to list, but is still searchable.
  expect(await leaves(ask(), { credential: 'e4' })).toEqual([4]);
});

it('reports the total and whether it is exact or a lower bound', async () => {
  const { ask } = opened();
  const request = { limit: 2, withTotal: true };
  expect(await firstEntries(ask(), {}, request)).toMatchObject({
    total: SIZE,
    isTotalExact: true,
    rest: { before: SIZE - 2 },
  });
  expect(await firstEntries(ask({ stopAt: 0 }), {}, request)).toMatchObject({
    total: 300,
    isTotalExact: false,
  });
  expect(await firstEntries(ask({ stopAt: 0 }), { output: digest(10) }, request)).toMatchObject({
    entries: { length: 2 },
    total: 2,
    isTotalExact: true,
    rest: undefined,
  });
});

it('splits results that are too large for one response across several pages without losing any', async () => {
  const log = opened(
    ROWS.slice(0, 1000).map(({ leaf }) => bytesOf(draftOf(`${leaf}`.padEnd(2000, 'w')), leaf)),
  ).ask();
  expect((await log.count({}, ['workload'])).groups.length).toBeLessThan(520);
  expect((await log.page({}, { limit: 1000 })).entries.length).toBeLessThan(520);
  expect(await countAll(log, {}, ['workload'])).toMatchObject({ total: 1000, groups: { length: 1000 } });
  expect(await firstEntries(log, {}, { limit: 1000 })).toMatchObject({
    total: 1000,
    entries: { length: 1000 },
  });
});

it('does not match a digest that only shares a prefix', async () => {
  expect(
    await opened()
      .ask()
      .count({ output: digest(10).slice(0, 40).padEnd(43, 'A') }, []),
  ).toMatchObject({ total: 0 });
});

it('omits audit entries that the caller may not see, and their approvers, from search results and counts', async () => {
  const subject = 'spiffe://example.org/w1';
  const log = opened().ask({ inScope: (entry) => entry.subject === subject && entry.key === 'k/0' });
  const own = ROWS.filter(({ fields }) => fields.subject === subject && fields.key === 'k/0');
  expect(await log.page({}, { limit: 1, withTotal: true })).toMatchObject({
    entries: [{ leafIndex: own.at(-1)!.leaf }],
    total: own.length,
    scoped: true,
  });
  expect((await countAll(log, {}, ['workload', 'key', 'approver'])).groups).toMatchObject([
    { values: [subject, 'k/0', ''], count: own.length },
  ]);
});

it('finds an entry with an overlong key name by the truncated name that the audit log stores', async () => {
  const fields = draftOf('a', { key: 'k'.repeat(300), rule: '\ud800' });
  const { index, ask } = opened([bytesOf(fields, 0)]);
  index.add([{ leaf: 0, time: timeOf(0), fields }]);
  const { key, rule } = JSON.parse(bytesOf(fields, 0).toString());
  expect(await leaves(ask(), { key, rule })).toEqual([0]);
});

it('queries return each matching audit entry exactly once while the search index is being built concurrently', async () => {
  const { index, ask } = opened();
  const asked = [1, 2, 3].map(() => leaves(ask(), { rule: 'r7' }, { oldestFirst: true }));
  for (let at = 0; at < SIZE; at += 500) {
    await new Promise(setImmediate);
    index.add(ROWS.slice(at, at + 500));
  }
  for (const found of await Promise.all(asked))
    expect(found).toEqual([...ROWS.keys()].filter((n) => n % 300 === 7));
});

it('searches the audit log directly when its search index cannot be written, and warns once', async () => {
  const { db, index, warnings, ask } = opened();
  db.exec('PRAGMA query_only = ON');
  index.add(ROWS);
  expect(await leaves(ask(), { evidence: 'e4' })).toEqual([4]);
  expect(warnings).toHaveLength(1);
});

it("a corrupt index block exposes no entry outside the caller's scope, and an index rebuild repairs it", async () => {
  const { index, source, ask } = opened();
  const wrong = new BlockBuilder(0);
  while (!wrong.isFull) wrong.add(draftOf('thief'), timeOf(1));
  index.store.put(wrong);
  expect(await leaves(ask({ inScope: ({ subject }) => subject.endsWith('thief') }), {})).toEqual([]);
  expect(await index.rebuild(source, 0, () => true)).toBe(BLOCK_ROWS);
  expect(await index.rebuild(source, BLOCK_ROWS)).toBeUndefined();
  expect(await leaves(ask(), { kind: 'approval' })).toEqual([2, 1, 0]);
});

it('omits and reports pruned entries, but fails on missing ones', async () => {
  const bytes: (Uint8Array | undefined)[] = [...BYTES];
  const { index, source, ask } = opened(bytes);
  index.add(ROWS);
  const prunedBefore = BLOCK_ROWS + 256;
  bytes.fill(undefined, 1, prunedBefore);
  await expect(opened(bytes).ask().count({}, [])).rejects.toThrow(MissingError);
  source.prunedBefore = () => prunedBefore;
  await index.purgePruned(source);
  expect(index.store.get(0)!.column('workload').values).toEqual(['', 'approver/a0']);
  expect(await countAll(ask(), { not: { key: 'none' } }, ['day'])).toMatchObject({
    total: SIZE - prunedBefore + 1,
    prunedBefore,
  });
});
