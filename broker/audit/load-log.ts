/** Loads the state needed to open a log: the recovered files, the index and the per-subject chain heads. */

import { describeDatabaseError } from '../common/fs/private-database.ts';
import { AuditError } from './entry/entry.ts';
import { parseEntry } from './entry/entry-format.ts';
import { HeadsHistory } from './heads/heads-history.ts';
import type { AuditLogOptions } from './options.ts';
import { LogIndex } from './reader/log-index.ts';
import { missingDataError } from './reader/log-reader.ts';
import { catchUpIndex, type Recovered, recover, requireUnretiredSigner } from './recovery.ts';
import { TlogError } from './tlog/hash.ts';
import { lastUseAfter } from './tlog/heads/last-use.ts';
import { SNAPSHOTS } from './tlog/heads/snapshot.ts';
import { SubjectHeads } from './tlog/heads/subject-heads.ts';
import { MissingError } from './tlog/published.ts';
import { TreeEdge } from './tlog/tree-edge.ts';
import { INCOMING } from './write/atomic-files.ts';
import { SEGMENTS } from './write/segment.ts';

export interface LoadedLog {
  readonly index: LogIndex;
  readonly recovered: Recovered;
  readonly heads: SubjectHeads;
  readonly history: HeadsHistory;
  /** The `detail` for the `log.open` entry. */
  readonly opening?: ReturnType<typeof openingOf>;
  /** Set if the log is inconsistent and cannot be extended. The log then appears empty. */
  readonly inconsistency?: AuditError;
}

/** @throws AuditError if the directory cannot be read, or another broker has the index open */
export async function loadAuditLog(options: AuditLogOptions): Promise<LoadedLog> {
  let index: LogIndex;
  try {
    index = new LogIndex(options.indexPath, options.onWarning);
  } catch (cause) {
    throw new AuditError(
      'AUDIT_UNAVAILABLE',
      `the index of the audit log, \`${options.indexPath}\`, cannot be opened: ${describeDatabaseError(cause)}`,
      cause,
    );
  }
  const history = new HeadsHistory(options.storage, options.onWarning);
  try {
    const { recovered, heads } = await prepare(options, index, history);
    return { index, recovered, heads, history, opening: openingOf(recovered) };
  } catch (cause) {
    if (cause instanceof TlogError) {
      const failure =
        cause instanceof MissingError
          ? missingDataError(cause)
          : new AuditError('AUDIT_INCONSISTENT', `the audit log is inconsistent: ${cause.message}`, cause);
      return { index, recovered: EMPTY_LOG, heads: new SubjectHeads(), history, inconsistency: failure };
    }
    index.close();
    throw new AuditError('AUDIT_UNAVAILABLE', 'the audit log cannot be opened', cause);
  }
}

const EMPTY_LOG: Recovered = {
  published: { edge: new TreeEdge(), bundle: new Uint8Array(0), checkpoint: undefined, partials: [] },
  batches: [],
  segments: [],
  nextGeneration: 1,
  tornBytes: 0,
  lastEntry: undefined,
};

function verifierKeysOf({ verifierKeys, signer }: AuditLogOptions): readonly string[] {
  return verifierKeys ?? (signer === undefined ? [] : [signer.verifierKey]);
}

async function prepare(options: AuditLogOptions, index: LogIndex, history: HeadsHistory) {
  const { storage, origin, signedTree, rescued, handedOverSize = 0 } = options;
  for (const directory of [SEGMENTS, INCOMING, SNAPSHOTS]) await storage.makeDirectory(directory);
  await storage.syncDirectory('.');
  const recovered = await recover({
    storage,
    origin,
    signedTree,
    rescued,
    verifierKeys: verifierKeysOf(options),
  });
  const size = recovered.batches.reduce((sum, { rows }) => sum + rows.length, recovered.published.edge.size);
  if (size < handedOverSize)
    throw new TlogError(
      `the log has ${size} entries, but the previous process handed over ${handedOverSize}`,
    );
  await catchUpIndex(index, recovered, storage);
  await requireUnretiredSigner(index, recovered, storage, verifierKeysOf(options));
  const heads = await history.headsAt(recovered.published.edge.size);
  for (const { rows } of recovered.batches) {
    for (const { subject, seq, hash, leaf, fields } of rows) {
      heads.set({ subject, seq, head: hash, leaf, lastUse: lastUseAfter(fields, leaf) });
    }
  }
  return { recovered, heads };
}

function openingOf({ lastEntry, tornBytes, batches }: Recovered) {
  const last = lastEntry === undefined ? undefined : parseEntry(lastEntry);
  const wasClosed = last === undefined || (last.kind === 'log' && last.operation === 'log.close');
  const recovered = batches.reduce((sum, { rows }) => sum + rows.length, 0);
  return {
    previous: last === undefined ? 'none' : wasClosed ? 'closed' : 'crashed',
    recoveredEntries: recovered,
    tornBytes,
    refusalCountsLost: !wasClosed,
  };
}
