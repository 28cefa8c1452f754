// @module-tag heavy

import { DatabaseSync } from 'node:sqlite';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import { draftOf } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { formatEntry } from '../../../../test/fakes/audit/entry-text.ts';
import { runsOf } from '../../../../test/fakes/runner/property-runs.ts';
import type { EntryDraft } from '../../entry/entry.ts';
import { type Dimension, valuesOf } from '../dimensions.ts';
import type { Filter } from '../filter.ts';
import { countAll, firstEntries } from '../queries.ts';
import { BLOCK_ROWS, BlockBuilder } from './block.ts';
import { BlockStore } from './block-store.ts';
import { ROLLUP_FIELDS } from './rollup-store.ts';
import { Search, type SearchOptions } from './search.ts';
import { SearchIndex } from './search-index.ts';

const SIZE = 21 * BLOCK_ROWS + 100;
const FREEZES = [9, 4 * BLOCK_ROWS - 1, 9 * BLOCK_ROWS, 17 * BLOCK_ROWS];

/** Three days, and then a burst within one hour. The clock is set back for every 97th entry. */
function timeOf(leaf: number) {
  const n = leaf % 97 === 0 ? leaf - 50 : leaf;
  return new Date(Date.UTC(2026, 2, 1) + Math.min(n, 65_000) * 4000 + n).toISOString();
}

/** Blocks 4 to 7 are too varied for a rollup, and give the rollup of blocks 0 to 15 a second part. */
function fieldsOf(n: number) {
  return draftOf(n < 5 ? 'early' : n > 17_000 && n < 21_200 ? `job${n}` : `w${n % 7}`, {
    key: n % 13 === 0 ? undefined : `k/${n % 3}`,
    operation: n % 5 === 0 ? 'decrypt' : 'sign',
    rule: `r${n % 2}`,
    ...(n % 11 === 0 && { decision: 'deny', performed: 'no', reason: n % 2 ? 'BUSY' : 'POLICY_DENIED' }),
    ...(FREEZES.includes(n) && { kind: 'freeze' }),
  });
}

function logOf(size: number, draft: (leaf: number) => EntryDraft) {
  const rows = Array.from({ length: size }, (_, leaf) => ({ leaf, time: timeOf(leaf), fields: draft(leaf) }));
  const bundles = new Map<number, Buffer[]>();
  const bundle = (at: number) =>
    rows
      .slice(at * 256, at * 256 + 256)
      .map(({ fields, leaf, time }) =>
        Buffer.from(formatEntry(fields, { leaf, time, salt: '', seq: 0, prev: '' })),
      );
  return { rows, read: (at: number) => bundles.getOrInsertComputed(at, bundle) };
}
const LOG = logOf(SIZE, fieldsOf);

function open({ db = new DatabaseSync(':memory:'), log = LOG, pruned = 0, hasRollups = true } = {}) {
  const warn = vi.fn();
  const store = new BlockStore(db, log.rows.length);
  const [index, plain] = [new SearchIndex(store, warn, hasRollups), new SearchIndex(store, warn, false)];
  const source = {
    size: () => log.rows.length,
    prunedBefore: () => pruned,
    readBundle: async (at: number) => (at * 256 < pruned ? [] : log.read(at)),
  };
  const search = (options?: SearchOptions) => new Search(index, source, options);
  const scan = (options?: SearchOptions) => new Search(plain, source, options);
  return { db, warn, store, index, source, search, scan };
}

async function written(options: Parameters<typeof open>[0] = {}) {
  const opened = open(options);
  opened.index.add((options.log ?? LOG).rows);
  await opened.index.rollups?.update();
  return opened;
}

const anyLeaf = fc.oneof(fc.nat(SIZE - 1), fc.constantFrom(...FREEZES, 16 * BLOCK_ROWS - 1, 16 * BLOCK_ROWS));
const anyTime = anyLeaf.map(timeOf);
const { filter: anyFilter } = fc.letrec<{ filter: Filter }>((tie) => ({
  filter: fc.oneof(
    { maxDepth: 2 },
    fc
      .tuple(fc.constantFrom(...ROLLUP_FIELDS, 'rule'), anyLeaf)
      .map(([name, leaf]) => ({ [name]: valuesOf(fieldsOf(leaf), name)[0] ?? '' })),
    fc.record({ since: anyTime, until: anyTime }, { requiredKeys: [] }),
    anyTime.chain((time) =>
      fc.constantFrom<Filter>({ day: time.slice(0, 10) }, { hour: time.slice(0, 13) }, { key: 'k/*' }),
    ),
    fc.record({ anyOf: fc.array(tie('filter'), { minLength: 1, maxLength: 3 }) }),
    fc.record({ allOf: fc.array(tie('filter'), { maxLength: 2 }), not: tie('filter') }),
  ),
}));
const anyQuery = fc.record({
  filter: anyFilter,
  by: fc.uniqueArray(fc.constantFrom<Dimension>(...ROLLUP_FIELDS, 'day', 'hour'), { maxLength: 3 }),
  range: fc.oneof(fc.constant({}), fc.record({ from: anyLeaf, before: anyLeaf }, { requiredKeys: [] })),
  inScope: fc.constantFrom<SearchOptions['inScope']>(
    undefined,
    ({ subject, key }) => subject.endsWith('1') || key === 'k/0',
  ),
  stopAt: fc.constantFrom(undefined, 0),
  oldestFirst: fc.boolean(),
});

describe('pre-aggregated counts (rollups) in the audit index', { timeout: 300_000 }, () => {
  it.each([
    ['in a new index', () => written()],
    ['after a restart', async () => open({ db: (await written()).db })],
    ['after the index is lost', async () => open()],
    ['after pruning', async () => open({ db: (await written()).db, pruned: BLOCK_ROWS + 256 })],
    [
      'in an index without the table of rollups',
      async () => {
        const { db } = await written({ hasRollups: false });
        db.exec('DROP TRIGGER invalidate_rollups; DROP TABLE rollups');
        return open({ db });
      },
    ],
  ])('returns the same results as a full scan %s', async (_, prepare) => {
    const { search, scan, index, store, source, warn } = await prepare();
    const total = SIZE - source.prunedBefore();
    expect(await search().count({}, [])).toMatchObject({ total });
    await index.rollups!.update();
    const get = vi.spyOn(store, 'get');
    expect(await search({ inScope: () => true }).count({}, ['day', 'key'])).toMatchObject({ total });
    expect(get.mock.calls.flat()).toEqual(total === SIZE ? [20] : [20, 7, 6, 5, 4, 3, 2, 1]);
    get.mockRestore();
    const property = fc.property(anyQuery, async ({ filter, by, range, oldestFirst, ...options }) => {
      const answers = [search(options), scan(options)].map(async (log) => {
        const { entries } = await firstEntries(log, filter, { ...range, oldestFirst, limit: 5 });
        return JSON.stringify([await countAll(log, filter, by, range), entries.map((one) => one.leafIndex)]);
      });
      expect(await answers[0]).toBe(await answers[1]);
    });
    await fc.assert(property, { numRuns: runsOf(60) });
    expect(warn).not.toHaveBeenCalled();
  });

  it('finds audit entries of a rare kind without reading most of the index', async () => {
    const { search, store } = await written();
    const get = vi.spyOn(store, 'get');
    const { entries } = await firstEntries(search(), { kind: 'freeze' });
    expect(entries.map(({ leafIndex }) => leafIndex)).toEqual(FREEZES.toReversed());
    expect(get.mock.calls.length).toBeLessThan(12);
  });

  it('a search does not read the index blocks that lie between two matching audit entries from the same day', async () => {
    const leaves = [2 * BLOCK_ROWS, 13 * BLOCK_ROWS];
    const [use, freeze] = [draftOf('w'), draftOf('w', { kind: 'freeze' })];
    const log = logOf(16 * BLOCK_ROWS, (n) => (leaves.includes(n) ? freeze : use));
    for (const row of log.rows) row.time = log.rows[1]!.time;
    const { search, store } = await written({ log });
    const get = vi.spyOn(store, 'get');
    const { entries } = await firstEntries(search(), { kind: 'freeze' }, { oldestFirst: true });
    expect(entries.map(({ leafIndex }) => leafIndex)).toEqual(leaves);
    expect(get.mock.calls.flat()).toEqual([0, 2, 13]);
  });

  it("removes pruned entries' workload names from the pre-aggregated counts, also if the index that prunes builds none", async () => {
    const { db } = await written();
    const named = db.prepare("SELECT span FROM rollups WHERE dictionaries LIKE '%early%'");
    expect(named.all()).toHaveLength(2);
    const { index, source } = open({ db, pruned: 256, hasRollups: false });
    await index.purgePruned(source);
    expect(named.all()).toEqual([]);
  });

  const smallLog = (draft: (leaf: number) => EntryDraft) => logOf(4 * BLOCK_ROWS, draft);
  const log = smallLog(() => draftOf('w', { key: 'new' }));

  it.each([
    ['a truncated log', (db: DatabaseSync) => new BlockStore(db, 100)],
    ['another index format', (db: DatabaseSync) => db.exec('DROP TABLE columns; DROP TABLE blocks')],
  ])('discards the pre-aggregated counts along with the index data of %s', async (_, discard) => {
    const { db } = await written({ log: smallLog(fieldsOf) });
    discard(db);
    const { groups } = await (await written({ db, log })).search().count({}, ['key']);
    expect(groups).toMatchObject([{ values: ['new'], count: log.rows.length }]);
  });

  it('returns correct counts if a block of the index is replaced while its counts are being aggregated', async () => {
    const { index, store, search } = open({ log });
    const get = vi.spyOn(store, 'get');
    index.add(log.rows);
    while (get.mock.calls.length === 0) await nextTurn();
    const block = new BlockBuilder(0);
    while (!block.isFull) block.add(draftOf('w', { key: 'other' }), timeOf(1));
    store.put(block);
    await index.rollups!.update();
    expect(store.rollups.get(4, 0)).toHaveLength(1);
    expect(await search().count({ key: 'other' }, [])).toMatchObject({ total: BLOCK_ROWS });
  });

  it('counts each audit entry once when the counts per workload span several pages of results', async () => {
    const names = Array.from({ length: 600 }, (_, n) => `${n}`.padEnd(2000, 'w'));
    const { search, store } = await written({ log: smallLog((n) => draftOf(names[Math.floor(n / 28)]!)) });
    expect(store.rollups.get(4, 0)).toHaveLength(1);
    expect((await search().count({}, ['workload'])).rest).toBeDefined();
    expect(await countAll(search(), {}, ['workload'])).toMatchObject({
      total: 4 * BLOCK_ROWS,
      groups: { length: 586 },
    });
  });

  it('still counts entries and warns only once while the index is read-only, and stores the counts once it is writable', async () => {
    const { db, index, store, search, warn } = open({ log });
    index.add(log.rows);
    db.exec('PRAGMA query_only = ON');
    await index.rollups!.update();
    expect(await search().count({}, [])).toMatchObject({ total: log.rows.length });
    await index.rollups!.update();
    expect(warn).toHaveBeenCalledOnce();
    db.exec('PRAGMA query_only = OFF');
    await index.rollups!.update();
    expect(store.rollups.get(4, 0)).toHaveLength(1);
  });

  it('updating the counts logs no warning if the index database has been closed', async () => {
    const { db, index, warn } = open({ log });
    index.add(log.rows);
    db.close();
    await index.rollups!.update();
    expect(warn).not.toHaveBeenCalled();
  });
});
