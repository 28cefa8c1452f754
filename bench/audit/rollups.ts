/** Measures the processor time of the queries behind the 30-day Overview and `audit report`, with and without rollups. */

import { deepStrictEqual, ok } from 'node:assert';
import { hash } from 'node:crypto';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { EntryDraft } from '../../broker/audit/entry/entry.ts';
import { OwnHistory } from '../../broker/audit/history/own-history.ts';
import { BLOCK_ROWS } from '../../broker/audit/query/index/block.ts';
import { Search } from '../../broker/audit/query/index/search.ts';
import { type EntrySource, SearchIndex } from '../../broker/audit/query/index/search-index.ts';
import type { LogQueries } from '../../broker/audit/query/queries.ts';
import { LogIndex } from '../../broker/audit/reader/log-index.ts';
import { TILE_WIDTH } from '../../broker/audit/tlog/tile.ts';
import { LastmileError } from '../../broker/client/transport/errors.ts';
import { overview } from '../../broker/console/views/overview.ts';
import { gatherPeriod, usesOverTime } from '../../broker/evidence/reports/periodic/periodic.ts';
import { formatEntry } from '../../test/fakes/audit/entry-text.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { type Sized, sizeName } from './size.ts';
import { workloadName } from './traffic.ts';

const ENTRIES = 3_000_000;
const ROUNDS = 11;
const DAY_MS = 86_400_000;
const END = Date.UTC(2026, 2, 31, 14, 20);
const PERIOD = { since: new Date(END - 30 * DAY_MS).toISOString(), until: new Date(END).toISOString() };
/** The log is longer than the period, so that the period starts inside a rollup. */
const LOG_DAYS = 31;

/** 200 workloads with three keys each. */
const USES = Array.from({ length: 600 }, (_, i): EntryDraft => {
  const names = { subject: workloadName(i % 200), key: `service-${i % 200}/key-${i % 3}` };
  return { kind: 'key-use', operation: 'sign', decision: 'allow', performed: 'yes', ...names };
});

/** Uses are spread evenly, and 1 in 100 is denied. Each day also has one change and one entry of merged denials. */
function draftAt(leaf: number, perDay: number): EntryDraft {
  const random = Number.parseInt(hash('md5', String(leaf)).slice(0, 8), 16);
  const use = USES[random % USES.length]!;
  const denial = { decision: 'deny', performed: 'no', reason: 'POLICY_DENIED' } as const;
  if (leaf % perDay === 0)
    return { ...use, kind: 'method', subject: 'spiffe://example.org/operator', operation: 'Admin.RotateKey' };
  if (leaf % perDay === perDay >> 1) return { ...use, ...denial, kind: 'refusals', detail: { count: 20 } };
  if (leaf % 2000 === 1)
    return { ...use, kind: 'log', subject: 'lastmile', key: undefined, operation: 'log.heads' };
  return random < 2 ** 32 / 100 ? { ...use, ...denial } : use;
}

function fail(message: string, cause: unknown): never {
  throw new Error(message, { cause });
}

/** Writes only the index, which takes seconds. The few entries that the report lists come from memory. */
async function indexedLog(opened: DisposableStack, size: number, signal: AbortSignal) {
  const { path } = opened.use(mkdtempDisposableSync(join(tmpdir(), 'lastmile-bench-rollups-')));
  const { search } = opened.adopt(new LogIndex(join(path, 'index.db'), fail), (index) => index.close());
  const rowsFrom = (first: number, count: number) =>
    Array.from({ length: Math.min(count, size - first) }, (_, i) => ({
      leaf: first + i,
      time: new Date(END - (1 - (first + i) / size) * LOG_DAYS * DAY_MS).toISOString(),
      fields: draftAt(first + i, Math.ceil(size / LOG_DAYS)),
    }));
  let buildMs = 0;
  for (let first = 0; first < size; first += BLOCK_ROWS) {
    signal.throwIfAborted();
    search.add(rowsFrom(first, BLOCK_ROWS));
    const begun = cpuMs();
    await search.rollups!.update();
    buildMs += cpuMs() - begun;
  }
  const bundles = new Map<number, Buffer[]>();
  const bundleAt = (index: number) =>
    rowsFrom(index * TILE_WIDTH, TILE_WIDTH).map(({ fields, leaf, time }) =>
      Buffer.from(formatEntry(fields, { leaf, time, salt: '', seq: 0, prev: '' })),
    );
  const source: EntrySource = {
    size: () => size,
    prunedBefore: () => 0,
    readBundle: async (index) => bundles.getOrInsertComputed(index, bundleAt),
  };
  const reader = (index: SearchIndex) => {
    const queries = () => new Search(index, source, { signal });
    return { queries, history: new OwnHistory({ origin: '', queries }) };
  };
  return { buildMs, rollups: reader(search), scanning: reader(new SearchIndex(search.store, fail, false)) };
}

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

/** Runs the queries one at a time and times only them, which excludes the client's work. */
async function overviewAndReport(reader: { queries(): Search; history: OwnHistory }) {
  let ms = 0;
  let previous: Promise<unknown> = Promise.resolve();
  function timed<T>(query: (search: Search) => Promise<T>): Promise<T> {
    const result = previous.then(async () => {
      const begun = cpuMs();
      const answer = { ...(await query(reader.queries())), start: await reader.history.start() };
      ms += cpuMs() - begun;
      return answer;
    });
    previous = result;
    return result;
  }
  const log: LogQueries = {
    page: (...query) => timed((search) => search.page(...query)),
    count: (...query) => timed((search) => search.count(...query)),
  };
  // The panels that do not read the audit log are left out.
  const deny = () => Promise.reject(new LastmileError('POLICY_DENIED', 'not measured', { performed: 'no' }));
  const client = { admin: deny, audit: deny, approvals: deny };
  const page = await overview({
    client,
    log,
    period: PERIOD,
    params: new URLSearchParams(),
  });
  const logs = [{ origin: '', log }];
  const { generatedAt, ...report } = await gatherPeriod(logs, PERIOD);
  const chart = await usesOverTime(logs, PERIOD);
  ok(report.totals.uses > 0, 'the report found no entries');
  return { ms, answers: { page, report, chart } };
}

/** Runs at full size even without `--long`. Only `--entries` below its default shrinks the logs. */
export async function rollupRows(signal: AbortSignal, sized: Sized): Promise<readonly Row[]> {
  using opened = new DisposableStack();
  const many = Math.min(ENTRIES, sized(100 * ENTRIES));
  const few = Math.ceil(many / 10);
  const [small, large] = [await indexedLog(opened, few, signal), await indexedLog(opened, many, signal)];
  const rounds = [];
  for (let round = 0; round < ROUNDS; round++)
    rounds.push({
      large: await overviewAndReport(large.rollups),
      small: await overviewAndReport(small.rollups),
    });
  // The scan takes seconds, so one round suffices.
  const scanned = await overviewAndReport(large.scanning);
  deepStrictEqual(rounds[0]!.large.answers, scanned.answers);
  const ms = median(rounds.map((one) => one.large.ms));
  const name = `rollups_${sizeName(many)}`;
  return [
    { measure: `${name}_cpu_ms`, value: ms, unit: 'ms' },
    { measure: `${name}_vs_scan`, value: ms / scanned.ms, unit: 'ratio' },
    {
      measure: `${name}_vs_${sizeName(few)}`,
      value: ms / median(rounds.map((one) => one.small.ms)),
      unit: 'ratio',
    },
    { measure: 'rollups_build_us_per_entry', value: (large.buildMs * 1000) / many, unit: 'µs' },
  ];
}
