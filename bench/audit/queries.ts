/** Measures the cost of building and maintaining the audit query index, and the latency of queries. */

import { mkdtempDisposableSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Filter } from '../../broker/audit/query/filter.ts';
import { BLOCK_ROWS } from '../../broker/audit/query/index/block.ts';
import { openCopy } from '../../broker/audit/query/index/copy.ts';
import { entryAt } from '../../broker/audit/query/index/search-index.ts';
import { countAll, firstEntries, type LogQueries } from '../../broker/audit/query/queries.ts';
import { LogIndex } from '../../broker/audit/reader/log-index.ts';
import { TILE_WIDTH } from '../../broker/audit/tlog/tile.ts';
import { rowOf } from '../../broker/audit/write/batch.ts';
import { FileStorage } from '../../broker/audit/write/file-storage.ts';
import { readIfPresent } from '../../broker/audit/write/storage.ts';
import { FULL_PATH_KEYS } from '../bench-instance.ts';
import { FullPath } from '../full-path.ts';
import { median, rate } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { generatedLog } from './generated-log.ts';
import { LARGEST, type Sized, sizeName } from './size.ts';
import { generatedUse, keyOfWorkload, WORKLOADS, workloadName } from './traffic.ts';

const ROUNDS = 9;

async function elapsedMs(work: () => unknown): Promise<number> {
  const begun = performance.now();
  await work();
  return performance.now() - begun;
}

function fail(message: string, cause?: unknown): never {
  throw new Error(message, { cause });
}

export async function indexRows(signal: AbortSignal, sized: Sized): Promise<readonly Row[]> {
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'lastmile-bench-index-'));
  const { directory, size } = await generatedLog(sized(LARGEST), signal);
  const entries = size - (size % BLOCK_ROWS);
  const path = join(scratch.path, 'rebuilt');
  let [parseMs, rebuildMs] = [0, 0];
  {
    const storage = new FileStorage(directory);
    const read = (name: string) => readIfPresent(storage, name);
    using copy = await openCopy({ read, list: (name) => storage.list(name) }, entries, path, fail);
    // Alternate the order for each block: the first reader goes to disk, and the second hits the page cache.
    for (let first = 0; first < entries; first += BLOCK_ROWS) {
      signal.throwIfAborted();
      const parse = async () => {
        for (let leaf = first; leaf < first + BLOCK_ROWS;)
          for (const bytes of await copy.source.readBundle(leaf / TILE_WIDTH)) entryAt(leaf++, bytes!);
      };
      const isParseFirst = first % (2 * BLOCK_ROWS) === 0;
      if (isParseFirst) parseMs += await elapsedMs(parse);
      rebuildMs += await elapsedMs(() => copy.index.rebuild(copy.source, first, () => true));
      if (!isParseFirst) parseMs += await elapsedMs(parse);
    }
  }
  const servingUs = await servingUsPerEntry(join(scratch.path, 'serving'), Math.min(entries, 1_000_000));
  return [
    { measure: 'index_rebuild_per_s', value: (entries * 1000) / rebuildMs, unit: '1/s' },
    { measure: 'index_vs_parse', value: parseMs / rebuildMs, unit: 'ratio' },
    { measure: 'index_bytes_per_entry', value: statSync(path).size / entries, unit: 'B' },
    { measure: 'index_us_per_entry', value: servingUs, unit: 'µs' },
    {
      measure: 'index_share_of_signing',
      value: (servingUs * (await streamedPerSecond())) / 1e6,
      unit: 'ratio',
    },
  ];
}

/** Returns the event loop time that the broker spends indexing each new entry. */
async function servingUsPerEntry(path: string, entries: number): Promise<number> {
  const index = new LogIndex(path, fail);
  const batch = BLOCK_ROWS / 2;
  let ms = 0;
  for (let first = 0; first < entries; first += batch) {
    const rows = Array.from({ length: batch }, (_, i) => {
      const leaf = first + i;
      const fields = generatedUse(leaf, 1);
      const time = new Date(leaf).toISOString();
      return { ...rowOf({ ...fields, v: 1, leaf, time, salt: '', seq: 0, prev: '' }, ''), fields };
    });
    ms += await elapsedMs(() => index.add(rows));
  }
  index.close();
  return (ms * 1000) / index.size;
}

async function streamedPerSecond(): Promise<number> {
  const path = await FullPath.open();
  try {
    const run = () => path.run(FULL_PATH_KEYS[0], { mode: 'stream', inFlight: 256 }, 2);
    await run();
    return rate(await run());
  } finally {
    await path.close();
  }
}

export async function queryRows(signal: AbortSignal, sized: Sized): Promise<readonly Row[]> {
  const [few, many] = [sized(LARGEST / 10), sized(LARGEST)];
  const [small, large] = [await generatedLog(few, signal), await generatedLog(many, signal)];
  await using opened = new AsyncDisposableStack();
  const [ofSmall, ofLarge] = [await small.open(), await large.open()].map((log) =>
    opened.adopt(log, () => log.close()).reader.queries({ signal }),
  ) as [LogQueries, LogQueries];
  const ratios: number[] = [];
  const times: number[] = [];
  for (const [i, filter] of typicalFilters(small.from).entries()) {
    const smallMs = await medianMs(() => firstPage(ofSmall, filter));
    times.push(await medianMs(() => firstPage(ofLarge, typicalFilters(large.from)[i]!)));
    ratios.push(times[i]! / smallMs);
  }
  const output = [0, 1, 2].flatMap((n) => generatedUse(n, 1).output?.sha256 ?? []);
  const name = sizeName(many);
  return [
    { measure: `query_first_page_ms_${name}`, value: Math.max(...times), unit: 'ms' },
    { measure: `query_first_page_vs_${sizeName(few)}`, value: Math.max(...ratios), unit: 'ratio' },
    {
      measure: `query_digest_ms_${name}`,
      value: await medianMs(() => firstPage(ofLarge, { output })),
      unit: 'ms',
    },
    {
      measure: `query_count_ms_${name}`,
      value: await elapsedMs(() => countAll(ofLarge, {}, ['workload', 'key', 'operation', 'rule'])),
      unit: 'ms',
    },
  ];
}

/**
 * Filters for all entries, a busy and a quiet workload, one key's denials, the first two weeks, and an old credential.
 */
function typicalFilters(from: number): readonly Filter[] {
  return [
    {},
    { workload: workloadName(0) },
    { workload: workloadName(WORKLOADS - 1) },
    { key: keyOfWorkload(0), decision: 'deny' },
    { key: keyOfWorkload(0), until: new Date(from + 14 * 86_400_000).toISOString() },
    { credential: generatedUse(0, 1).credential },
  ];
}

async function firstPage(log: LogQueries, filter: Filter): Promise<void> {
  const { entries } = await firstEntries(log, filter, { withTotal: true });
  if (entries.length === 0) fail(`nothing was found for ${JSON.stringify(filter)}: the log is too small`);
}

/** The median excludes the slow first round, which includes JIT compilation and disk reads. */
async function medianMs(work: () => Promise<void>): Promise<number> {
  const times: number[] = [];
  for (let round = 0; round < ROUNDS; round++) times.push(await elapsedMs(work));
  return median(times);
}
