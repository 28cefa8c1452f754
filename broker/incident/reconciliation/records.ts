/** Stores reconciliation records as audit entries; the newest record is the only state that survives a restart. */

import type { EntryDraft } from '../../audit/entry/entry.ts';
import { parseEntry } from '../../audit/entry/entry-format.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { FINDING_OPERATION, type FindingKind, RECORD_OPERATION } from '../../audit/tlog/reconciled/record.ts';
import type { Heartbeat } from './collector-watch.ts';
import type { OpenGaps } from './count-gaps.ts';
import type { Cursor } from './token-log.ts';

type Optional<T> = { readonly [Name in keyof T]?: T[Name] | undefined };

/** docs/reference/audit-formats.md describes each field under "Reconciliation entries". */
export type KeyRow = { readonly ckaId: string } & Optional<
  Record<
    'entries' | 'own' | 'worker' | 'unreported' | 'token' | 'excused' | 'due' | 'doubtful' | 'counter',
    number
  > & {
    key: string;
    baseline: true;
    maybeLost: number;
    open: Partial<Record<FindingKind, number>>;
  }
>;

export type TokenRecord = {
  /** The token's serial. */
  readonly token: string;
  readonly name: string;
  readonly keys: readonly KeyRow[];
} & Optional<{
  source: string;
  since: string;
  until: string;
  problem: string;
  gaps: OpenGaps;
  cursor: Cursor;
  heartbeat: Heartbeat;
  interrupted: true;
}>;

type WriterState = Optional<{
  /** This was the broker's final record, and only the log's key was used afterwards. */
  closed: true;
  /** The leaf index from which the new broker of an upgrade was self-testing keys. */
  upgradeFrom: number;
}>;

export interface Finding {
  readonly kind: FindingKind;
  readonly serial: string;
  readonly token: string;
  /** Empty if the finding concerns the whole token. */
  readonly ckaId: string;
  readonly key: { readonly name: string; readonly version: number; readonly id: string } | undefined;
  readonly count: number;
}

/** Leaves a quarter of an entry's `detail` for the token's own fields. */
const ROWS_BYTES = 18_000;
const COMMON = { kind: 'token', subject: 'lastmile' } as const;

/** Append the entries in one event loop turn, so that they are adjacent and become durable together. */
export function recordEntries(tokens: readonly TokenRecord[], writerState: WriterState): EntryDraft[] {
  const parts = tokens.flatMap((token) => split(token.keys).map((keys) => ({ ...token, keys })));
  return parts.map((part, i) => ({
    ...COMMON,
    operation: RECORD_OPERATION,
    decision: 'allow',
    detail: { ...part, ...writerState, part: i + 1, parts: parts.length },
  }));
}

/** `after` is the RFC 3339 time of the last comparison that did not have this finding. */
export function findingEntry(finding: Finding & { readonly after: string | undefined }): EntryDraft {
  const { kind, serial, token, ckaId, key, count, after } = finding;
  return {
    ...COMMON,
    operation: FINDING_OPERATION,
    decision: 'deny',
    key: key?.name,
    version: key?.version,
    detail: { finding: kind, token: serial, name: token, ckaId, count, after },
  };
}

function split(rows: readonly KeyRow[]): KeyRow[][] {
  const parts: KeyRow[][] = [[]];
  let room = ROWS_BYTES;
  for (const row of rows) {
    const bytes = Buffer.byteLength(JSON.stringify(row)) + 1;
    if (bytes > room) {
      parts.push([]);
      room = ROWS_BYTES;
    }
    parts.at(-1)!.push(row);
    room -= bytes;
  }
  return parts;
}

/** Returns the newest complete record before a leaf index. A token with many keys spans several `parts`. */
export async function lastRecord(
  reader: Pick<LogReader, 'query' | 'getEntry' | 'prunedBefore'>,
  before: number,
  signal: AbortSignal,
): Promise<
  { readonly leafIndex: number; readonly parts: readonly (TokenRecord & WriterState)[] } | undefined
> {
  const [last] = await reader.query(
    { kind: COMMON.kind, operation: RECORD_OPERATION, before, limit: 1 },
    signal,
  );
  if (last === undefined) return undefined;
  const { leafIndex, entry } = last;
  const first = leafIndex + 1 - Number(entry.detail?.['part']);
  // Retention prunes the newest record only if it has no state.
  if (first < reader.prunedBefore) return undefined;
  // The log rejected the record's remaining parts, so use the previous record.
  if (entry.detail?.['part'] !== entry.detail?.['parts']) return await lastRecord(reader, first, signal);
  const parts: (TokenRecord & WriterState)[] = [];
  for (let leaf = first; leaf <= leafIndex; leaf++)
    parts.push(parseEntry((await reader.getEntry(leaf))!).detail as TokenRecord);
  return { leafIndex, parts };
}

/** A change in this summary requires a new record. It is empty if no count is read and no finding is open. */
export function stateOf(records: readonly TokenRecord[]): string {
  return records
    .flatMap(({ token, source, since, problem, gaps, heartbeat, interrupted, keys }) => [
      ...(heartbeat === undefined ? [] : ['heartbeat']),
      ...(gaps === undefined ? [] : [gaps.count, gaps.at]),
      ...(source === undefined ? [] : [token, source, since, problem === undefined, interrupted]),
      ...keys.flatMap(({ ckaId, open, baseline }) =>
        open === undefined && baseline === undefined ? [] : ckaId,
      ),
    ])
    .join(' ');
}

/** A record without state does not block pruning, because an idle broker never renews it. */
export async function recordNeededFrom(reader: LogReader): Promise<number> {
  const { size } = reader;
  const last = await lastRecord(reader, size, new AbortController().signal);
  return last === undefined || stateOf(last.parts) === '' ? size : last.leafIndex + 1 - last.parts.length;
}
