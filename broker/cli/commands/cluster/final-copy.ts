/** Verifies that a copy can be a former member's final audit log, and computes its totals by key version. */

import { parseEntry } from '../../../audit/entry/entry-format.ts';
import { sumsOf } from '../../../audit/publish/pruned-sums.ts';
import { Search } from '../../../audit/query/index/search.ts';
import { logStartOf } from '../../../audit/query/log-start.ts';
import { type FormerLog, firstEntries, type LogQueries } from '../../../audit/query/queries.ts';
import { readPruned } from '../../../audit/tlog/pruned.ts';
import { verifyLog } from '../../../audit/tlog/verify/verify-log.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { ReadableEntries } from '../../../evidence/query/open-log.ts';
import { FinalTotalsBuilder } from '../../../keys/cluster/final-totals.ts';
import type { FinalLog, VersionTotals } from '../../../state/tables/final-log-rows.ts';
import {
  BACKUP_MARKER,
  logWithUnpublished,
  rootAt,
  withIndexedCopy,
} from '../../investigation/query/log-copy.ts';
import type { CliContext } from '../../shared/context.ts';

interface FinalCopy extends Omit<FinalLog, 'origin'> {
  readonly isClosed: boolean;
  readonly totals: readonly VersionTotals[];
}

/** @throws CliError with exit code 4 if the copy is damaged or another log, or 5 if it lacks entries */
export async function readFinalCopy(
  context: CliContext,
  directory: string,
  member: FormerLog,
  verifierKeys: readonly string[] | undefined,
): Promise<FinalCopy> {
  const files = await logWithUnpublished(context, directory, member.origin);
  return await withIndexedCopy(context, files, undefined, async ({ index, source }) => {
    const log = new Search(index, source);
    const builder = await verified(files, verifierKeys);
    const size = await files.treeSize();
    await requireKnownEntries(files, size, member);
    const page = await firstEntries(log, {}, { limit: 1 });
    return {
      size,
      root: await rootAt(files, size),
      completeSince: await completeSince(log, page.prunedBefore),
      isClosed: page.entries[0]?.entry.operation === 'log.close',
      totals: await builder.totals(log, new AbortController().signal),
    };
  });
}

async function verified(
  files: ReadableEntries,
  verifierKeys: readonly string[] | undefined,
): Promise<FinalTotalsBuilder> {
  const pruned = await readPruned(files);
  const builder = new FinalTotalsBuilder(sumsOf(pruned));
  const { verdict, findings } = await verifyLog({
    ...files,
    verifierKeys,
    onEntry: (leaf, bytes) => {
      if (leaf >= (pruned?.size ?? 0)) builder.add(parseEntry(bytes));
    },
  });
  if (verdict === 'sound') return builder;
  const first = findings.find(({ severity }) => severity !== 'notice');
  const code = verdict === 'changed' ? EXIT.unverified : EXIT.incomplete;
  throw new CliError(code, `the copy does not verify: ${first?.message}`, { advice: 'use another copy' });
}

/** The copy must extend the log in the last heartbeat, and any log that was recorded as final before. */
async function requireKnownEntries(files: ReadableEntries, size: number, member: FormerLog): Promise<void> {
  const {
    origin,
    heartbeatSize = 0,
    heartbeatTreeSize = 0,
    heartbeatRoot,
    finalSize = 0,
    finalRoot,
  } = member;
  const advice = `copy the member's whole audit directory, including segments/. If its disk is lost, run ${lastmile`cluster final-log --lost ${origin} --reason '…'`}`;
  if (size < finalSize) {
    throw new CliError(
      EXIT.incomplete,
      `the copy has ${size} entries, but the log recorded as final has ${finalSize}`,
    );
  }
  if (size < heartbeatSize) {
    const message = `the copy has ${size} entries, but the last heartbeat of ${origin} reported ${heartbeatSize}`;
    throw new CliError(EXIT.incomplete, message, { advice });
  }
  if (heartbeatSize === 0 && (await files.read(BACKUP_MARKER)) !== undefined) {
    throw new CliError(
      EXIT.incomplete,
      'the copy is from a backup, and no heartbeat shows that it is the last',
      { advice },
    );
  }
  if (heartbeatRoot && (await rootAt(files, heartbeatTreeSize)) !== heartbeatRoot) {
    throw new CliError(EXIT.unverified, `the copy differs from the log in the last heartbeat of ${origin}`);
  }
  if (finalRoot && (await rootAt(files, finalSize)) !== finalRoot) {
    throw new CliError(EXIT.unverified, 'the copy differs from the log recorded as final');
  }
}

/** Pruning keeps the totals in the log's directory. A restore keeps them in the state, and a loss keeps none. */
async function completeSince(log: LogQueries, prunedBefore: number): Promise<string> {
  const { restoredAt = '', losses = [] } = await logStartOf(log, { prunedBefore });
  return [restoredAt, ...losses.map(({ until }) => until)].sort().at(-1) ?? '';
}
