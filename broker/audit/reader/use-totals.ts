/** What one version of a key was used for, counted from the log by workload and operation. */

import type { Entry } from '../entry/entry-format.ts';
import { MAX_LIMIT } from '../query/questions.ts';
import type { LogReader } from './log-reader.ts';

interface UseTotal {
  readonly workload: string;
  readonly operation: string;
  /** Uses whose result the workload was given. */
  released: number;
  /** Uses that failed after the key had run, or may have. */
  failed: number;
  /** RFC 3339. */
  firstAt: string;
  lastAt: string;
}

interface UseQuestion {
  readonly key: string;
  readonly version: number;
  /** RFC 3339, UTC, milliseconds; undefined: all its uses. */
  readonly since: string | undefined;
  /** Only entries before this leaf index. */
  readonly before: number | undefined;
  /** The scope of the asker's role. */
  readonly isVisible: (entry: Entry) => boolean;
}

/** Some milliseconds of reading. */
const BUNDLES_AT_A_TIME = 16;

/**
 * Counts backwards, until `stopAt` (`performance.now()`) or until an answer is full. Nothing is cut: the asker goes on with
 * `continueBefore` and adds up.
 *
 * @throws what reading the log throws
 */
export async function useTotals(
  log: Pick<LogReader, 'queryPage'>,
  { key, version, since, before, isVisible }: UseQuestion,
  stopAt: number,
  signal: AbortSignal,
): Promise<{
  readonly totals: readonly UseTotal[];
  readonly continueBefore: number | undefined;
  /** The count reached the entry that created the version, so there are no earlier uses. */
  readonly isFromCreation?: boolean;
}> {
  const totals = new Map<string, UseTotal>();
  let continueBefore = before;
  do {
    const filter = { key, since, decision: 'allow', before: continueBefore, limit: MAX_LIMIT };
    const page = await log.queryPage(filter, signal, BUNDLES_AT_A_TIME);
    continueBefore = page.continueBefore;
    for (const { entry } of page.entries) {
      // Years of earlier versions need not be read.
      if (isMakingOf(version, entry))
        return { totals: [...totals.values()], continueBefore: undefined, isFromCreation: true };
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

/** A re-encryption is of two versions: `version` encrypted, and `inputs.pinned` decrypted. A refusal has the second alone. */
function isOfVersion(entry: Entry, version: number): boolean {
  return entry.version === version || entry.inputs?.['pinned'] === version;
}

function isMakingOf(version: number, { operation, performed, detail }: Entry): boolean {
  if (operation === 'Admin.CreateKey') return performed === 'yes' && version === 1;
  const settings = detail?.['settings'] as { readonly version?: unknown } | undefined;
  return operation === 'Admin.PrepareKeyVersion' && performed === 'yes' && settings?.version === version;
}
