/** Merges the facts of all logs into one assessment, the only input from which conclusions are drawn. */

import { Advice, concat, distinctTexts, type Text } from '../../common/advice.ts';
import { byHarm } from './affected-keys.ts';
import { rankPairs } from './encryption-contexts.ts';
import type {
  Activity,
  AffectedKey,
  Citation,
  ClaimBreakdown,
  ContextPair,
  Expiring,
  ImpactReport,
  LimitedRecord,
  Listed,
  Span,
  SuspectReport,
} from './report.ts';

/**
 * - `complete`: only this supports "none", "safe" or "contained".
 * - `uncertain`: the logs cover the window, but facts outside it may matter.
 * - `incomplete`: part of the window was not searched.
 */
export type Search =
  | { readonly extent: 'complete' }
  | { readonly extent: 'uncertain' | 'incomplete'; readonly reasons: readonly Text[] };

/** Each citation names its log, if there are several. */
export interface Assessment extends Omit<ImpactReport, 'origin' | 'logSize' | 'endsAt' | 'prunedBefore'> {
  readonly search: Search;
  readonly isPruned: boolean;
}

/** What one log shows for one query. */
export interface LogFacts {
  /** Has every row that another log may have too, regardless of the limit, and this log's uses of every affected key. */
  readonly facts: ImpactReport;
}

/** What a caller's own part of the search missed. */
interface Omissions {
  readonly gaps?: readonly Text[];
  readonly doubts?: readonly Text[];
}

/** Returns the statement that the search supports. Every reassuring text goes through here. */
export function supportedBy<T>({ extent }: Search, statements: Readonly<Record<Search['extent'], T>>): T {
  return statements[extent];
}

/** The facts may come from several queries. The window is then the first one's, and a request counts once for each. */
export function mergeFacts(logs: readonly LogFacts[], limit: number, omitted: Omissions = {}): Assessment {
  const reports = logs.map(({ facts }) => (facts.origin ? citedIn(facts.origin, facts) : facts));
  const all = <Name extends keyof ImpactReport>(name: Name) => reports.map((report) => report[name]);
  const gaps = distinctTexts([...(omitted.gaps ?? []), ...gapsOf(reports)]);
  const doubts = distinctTexts([omitted.doubts, ...all('containmentUnknown')].flatMap((some) => some ?? []));
  const contexts = all('encryptionContexts');
  const dataKeys = all('dataKeys');
  const records = (list: keyof ImpactReport['records']) =>
    mergeRecords(
      reports.map((report) => report.records[list]),
      limit,
    );
  return {
    search: searchOf(reports.length, gaps, doubts),
    gaps,
    containmentUnknown: doubts,
    containmentAssumes: distinctTexts(all('containmentAssumes').flatMap((some) => some ?? [])),
    unenforced: groupsOf(all('unenforced').flat(), (one) => one).map(([one]) => one),
    isPruned: reports.some(({ prunedBefore }) => prunedBefore > 0),
    notes: distinctTexts(all('notes').flat()),
    since: reports[0]?.since,
    until: reports[0]?.until,
    claims: reports[0]?.claims ?? {},
    uses: total(reports, 'uses'),
    keys: mergeKeys(reports),
    encryptionContexts: {
      disclosed: mergePairs(
        contexts.flatMap(({ disclosed }) => disclosed.listed),
        limit,
      ),
      claimed: mergePairs(
        contexts.flatMap(({ claimed }) => claimed.listed),
        limit,
      ),
      without: total(contexts, 'without'),
    },
    dataKeys: {
      ...newest(dataKeys, limit),
      generated: total(dataKeys, 'generated'),
      unwrapped: total(dataKeys, 'unwrapped'),
      untraced: total(dataKeys, 'untraced'),
    },
    signed: newest(all('signed'), limit),
    decrypted: newest(all('decrypted'), limit),
    maced: newest(all('maced'), limit),
    encrypted: newest(all('encrypted'), limit),
    unknown: newest(all('unknown'), limit),
    rejected: newest(all('rejected'), limit),
    records: {
      locked: records('locked'),
      undetermined: records('undetermined'),
      weakened: records('weakened'),
      reopened: records('reopened'),
      forged: records('forged'),
    },
    certificates: mergeExpiring(all('certificates'), limit),
    sshCertificates: mergeExpiring(all('sshCertificates'), limit),
    jwts: mergeExpiring(all('jwts'), limit),
    logins: all('logins')
      .flat()
      .sort((a, b) => Number(b.status === 'valid') - Number(a.status === 'valid') || newestFirst(a, b)),
    suspects: mergeSuspects(reports),
    split: mergeSplits(reports.flatMap(({ split }) => split ?? [])),
    activity: mergeActivity(all('activity').flat()),
    elsewhere: mergeActivity(all('elsewhere').flat()),
    credentials: mergeSeen(all('credentials'), ({ credential, workload }) => [credential, workload], limit),
    peers: mergeSeen(all('peers'), ({ peer }) => peer, limit),
  };
}

function searchOf(logs: number, gaps: readonly Text[], doubts: readonly Text[]): Search {
  if (gaps.length > 0) return { extent: 'incomplete', reasons: gaps };
  if (doubts.length > 0) return { extent: 'uncertain', reasons: doubts };
  if (logs === 0) return { extent: 'uncertain', reasons: ['nothing was assessed'] };
  return { extent: 'complete' };
}

/** A gap that only some logs have is prefixed with the log's origin. */
function gapsOf(reports: readonly ImpactReport[]): Text[] {
  const logs = [...Map.groupBy(reports, ({ origin }) => origin).values()];
  const isOfAll = (gap: Text) =>
    logs.every((ofLog) => ofLog.some(({ gaps }) => gaps.map(String).includes(String(gap))));
  return reports.flatMap(({ origin, gaps }) =>
    gaps.map((gap) => (isOfAll(gap) ? gap : concat([`${origin}: `, gap]))),
  );
}

/** Returns a copy in which every citation and span names its log, because leaf indexes repeat across logs. */
function citedIn<T>(origin: string, value: T): T {
  if (typeof value !== 'object' || value === null || value instanceof Advice) return value;
  if (Array.isArray(value)) return value.map((one) => citedIn(origin, one)) as T;
  const copy = Object.fromEntries(Object.entries(value).map(([name, one]) => [name, citedIn(origin, one)]));
  if (typeof copy['leaf'] === 'number') copy['origin'] ??= origin;
  if (typeof copy['firstLeaf'] === 'number') copy['firstOrigin'] ??= origin;
  if (typeof copy['lastLeaf'] === 'number') copy['lastOrigin'] ??= origin;
  return copy as T;
}

/** Returns one row for each key version, with the worst harm that any query found. */
function mergeKeys(reports: readonly ImpactReport[]): AffectedKey[] {
  const rows = reports.flatMap(({ origin, keys }) => keys.map((row) => ({ origin, row })));
  rows.sort((one, other) => byHarm(one.row, other.row));
  return groupsOf(rows, ({ row }) => [row.key, row.version]).map((same) => {
    // A key's uses do not depend on the query, so each log counts once.
    const logs = groupsOf(same, ({ origin }) => origin).map(([{ row }]) => row);
    const dependents = logs.flatMap((row) => row.dependents);
    return {
      ...same[0].row,
      operations: [...new Set(logs.flatMap(({ operations }) => operations))].sort(),
      ...(logs.some(({ isSecp256k1 }) => isSecp256k1) && { isSecp256k1: true as const }),
      dependents: groupsOf(dependents, ({ workload }) => workload)
        .map(mergeSpans)
        .sort(lastSeenFirst),
      ciphertexts: total(logs, 'ciphertexts'),
    };
  });
}

function mergePairs(pairs: readonly ContextPair[], limit: number): Listed<ContextPair> {
  const rows = groupsOf(pairs, ({ name, value }) => [name, value]).map((same) => ({
    ...mergeSpans(same),
    decrypted: total(same, 'decrypted'),
    generated: total(same, 'generated'),
  }));
  return { count: rows.length, listed: rankPairs(rows).slice(0, limit) };
}

/** Each log's report already has the freezes and remaining credentials of all logs. */
function mergeSuspects(reports: readonly ImpactReport[]): SuspectReport[] {
  const rows = reports.flatMap(({ claims, suspects }) => suspects.map((row) => ({ claims, row })));
  return groupsOf(rows, ({ claims, row }) => [row.kind, row.name, claims]).map((group) => {
    const same = group.map(({ row }) => row);
    const cited = (name: 'firstUse' | 'lastGoodUse' | 'lastUse' | 'frozen') =>
      same.flatMap((row) => row[name] ?? []).sort(newestFirst);
    const firstUse = cited('firstUse').at(-1);
    // A token is frozen by name, and brokers may name it differently.
    const isUsable = same.some(({ lastUse, frozen }) => lastUse !== undefined && frozen === undefined);
    return {
      ...group[0].row,
      uses: total(same, 'uses'),
      firstUse,
      lastGoodUse: cited('lastGoodUse').find(({ time }) => firstUse === undefined || time <= firstUse.time),
      lastUse: cited('lastUse')[0],
      frozen: isUsable ? undefined : cited('frozen')[0],
    };
  });
}

function mergeSplits(splits: readonly ClaimBreakdown[]): ClaimBreakdown | undefined {
  const [first] = splits;
  if (first === undefined) return undefined;
  const values = groupsOf(
    splits.flatMap((split) => split.values),
    ({ value }) => value,
  )
    .map((same) => ({ ...mergeSpans(same), uses: total(same, 'uses') }))
    .sort((one, other) => one.firstAt.localeCompare(other.firstAt));
  if (first.knownGoodUses === undefined) return { ...first, values };
  return { ...first, values, knownGoodUses: total(splits, 'knownGoodUses') };
}

function mergeActivity(rows: readonly Activity[]): Activity[] {
  return groupsOf(rows, (row) => [row.kind, row.workload, row.operation, row.key, row.outcome, row.reason])
    .map(mergeSpans)
    .sort((one, other) => other.count - one.count || one.firstAt.localeCompare(other.firstAt));
}

function mergeExpiring(lists: readonly Expiring[], limit: number): Expiring {
  return {
    ...newest(lists, limit),
    expired: total(lists, 'expired'),
    revoked: total(lists, 'revoked'),
    unexamined: total(lists, 'unexamined'),
  };
}

/** Merges lists whose rows are each in only one log. */
function newest<T extends Citation>(lists: readonly Listed<T>[], limit: number): Listed<T> {
  const rows = lists.flatMap(({ listed }) => listed).sort(newestFirst);
  return { count: total(lists, 'count'), listed: rows.slice(0, limit) };
}

/** Several queries can find the same record. */
function mergeRecords(lists: readonly Listed<LimitedRecord>[], limit: number): Listed<LimitedRecord> {
  const { count, listed } = newest(lists, Number.POSITIVE_INFINITY);
  const distinct = groupsOf(listed, ({ record }) => record).map(([last]) => last);
  return { count: count - (listed.length - distinct.length), listed: distinct.slice(0, limit) };
}

function mergeSeen<T extends Span>(
  lists: readonly Listed<T>[],
  idOf: (row: T) => unknown,
  limit: number,
): Listed<T> {
  const rows = groupsOf(
    lists.flatMap(({ listed }) => listed),
    idOf,
  ).map(mergeSpans);
  return { count: rows.length, listed: rows.sort(lastSeenFirst).slice(0, limit) };
}

function mergeSpans<T extends Span>(same: readonly [T, ...T[]]): T {
  const first = same.reduce((best, one) => (one.firstAt < best.firstAt ? one : best));
  const { lastAt, lastLeaf, lastOrigin } = same.reduce((best, one) =>
    one.lastAt > best.lastAt ? one : best,
  );
  return { ...first, count: total<'count'>(same, 'count'), lastAt, lastLeaf, lastOrigin };
}

function groupsOf<T>(rows: readonly T[], idOf: (row: T) => unknown): [T, ...T[]][] {
  return [...Map.groupBy(rows, (row) => JSON.stringify(idOf(row))).values()] as [T, ...T[]][];
}

function total<Name extends string>(
  rows: readonly Readonly<Record<NoInfer<Name>, number | undefined>>[],
  name: Name,
): number {
  return rows.reduce((sum, row) => sum + (row[name] ?? 0), 0);
}

const newestFirst = (one: Citation, other: Citation): number => other.time.localeCompare(one.time);
const lastSeenFirst = (one: Span, other: Span): number => other.lastAt.localeCompare(one.lastAt);
