/** Counts the uses of one key version in the log, by workload and operation. */

import type { Entry } from '../entry/entry-format.ts';
import { MAX_LIMIT } from '../query/queries.ts';
import type { LogReader } from './log-reader.ts';

interface UseTotal {
  readonly workload: string;
  readonly operation: string;
  /** Uses whose result was returned to the workload. */
  released: number;
  /** Uses that failed after the key operation ran or may have run. */
  failed: number;
  /** RFC 3339. */
  firstAt: string;
  lastAt: string;
}

interface UseQuery {
  readonly key: string;
  readonly version: number;
  /** RFC 3339, UTC, milliseconds. Undefined counts all uses. */
  readonly since: string | undefined;
  readonly before: number | undefined;
  /** The scope of the caller's role. */
  readonly isVisible: (entry: Entry) => boolean;
}

/** Takes a few milliseconds to read. */
const BUNDLES_AT_A_TIME = 16;

/**
 * Counts from newest to oldest until the deadline `stopAt` (a `performance.now()` value) or until the response is full.
 * The caller gets the complete count by continuing from `continueBefore` and adding the results. Propagates read
 * errors.
 */
export async function useTotals(
  log: Pick<LogReader, 'queryPage'>,
  { key, version, since, before, isVisible }: UseQuery,
  stopAt: number,
  signal: AbortSignal,
): Promise<{
  readonly totals: readonly UseTotal[];
  readonly continueBefore: number | undefined;
  /** The entry that created the version, if the count reached it. There are no earlier uses. */
  readonly creationLeaf?: number;
}> {
  const totals = new Map<string, UseTotal>();
  let continueBefore = before;
  do {
    const filter = { key, since, decision: 'allow', before: continueBefore, limit: MAX_LIMIT };
    const page = await log.queryPage(filter, signal, BUNDLES_AT_A_TIME);
    continueBefore = page.continueBefore;
    for (const { entry } of page.entries) {
      // Stop at the version's creation, which avoids reading years of older entries.
      if (isCreationOf(version, entry)) {
        return { totals: [...totals.values()], continueBefore: undefined, creationLeaf: entry.leaf };
      }
      if (
        entry.kind !== 'key-use' ||
        entry.performed === 'no' ||
        !isOfVersion(entry, version) ||
        !isVisible(entry)
      )
        continue;
      const { subject: workload, operation, time } = entry;
      const id = `${workload} ${operation}`;
      const total = totals.get(id) ?? {
        workload,
        operation,
        released: 0,
        failed: 0,
        firstAt: time,
        lastAt: time,
      };
      totals.set(id, total);
      total[entry.performed === 'yes' && entry.reason === undefined ? 'released' : 'failed']++;
      if (time < total.firstAt) total.firstAt = time;
      if (time > total.lastAt) total.lastAt = time;
    }
  } while (continueBefore !== undefined && totals.size < MAX_LIMIT / 2 && performance.now() < stopAt);
  return { totals: [...totals.values()], continueBefore };
}

/** In re-encryption, `version` encrypts and `inputs.pinned` decrypts. A denial has only the latter. */
function isOfVersion(entry: Entry, version: number): boolean {
  return entry.version === version || entry.inputs?.['pinned'] === version;
}

function isCreationOf(version: number, { operation, performed, detail }: Entry): boolean {
  const settings = detail?.['settings'] as { readonly version?: unknown } | undefined;
  if (operation === 'Admin.CreateKey') return performed === 'yes' && version === (settings?.version ?? 1);
  return operation === 'Admin.PrepareKeyVersion' && performed === 'yes' && settings?.version === version;
}
