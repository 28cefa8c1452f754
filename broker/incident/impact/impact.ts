/**
 * Assesses a compromise from audit log queries alone, so it runs in the auditor's process, respects the role's
 * scope, and gives the same report for a copy of the log.
 */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { GapSearch } from '../../audit/history/gap-search.ts';
import type { Gap } from '../../audit/history/verdict.ts';
import type { Filter } from '../../audit/query/filter.ts';
import type { NamedLog } from '../../audit/query/multi-log.ts';
import { isRejection, REJECTED } from '../../audit/query/rejections.ts';
import { distinctTexts } from '../../common/advice.ts';
import { type Tally, tally } from './activity.ts';
import { affectedKeys, type HarmedVersion, harmedVersions, worstHarms } from './affected-keys.ts';
import type { LogFacts } from './assessment.ts';
import { MAX_CREDENTIALS } from './credential-keys.ts';
import { checkRelabelling, encryptionContextsOf } from './encryption-contexts.ts';
import { unenforcedAt } from './enforcement.ts';
import { examine } from './examination.ts';
import { activeFreezes, type Freezes, freezeChanges } from './freezes.ts';
import { limitedRecordsOf } from './limited-records.ts';
import {
  DECRYPTING,
  LogSnapshot,
  OUTCOME_UNKNOWN,
  RELEASED,
  regroup,
  spanOf,
  sumOf,
  USED,
} from './log-snapshot.ts';
import { describeLogins } from './logins.ts';
import {
  type Activity,
  DEFAULT_EXAMINED,
  type ImpactQuery,
  type ImpactReport,
  type Listed,
} from './report.ts';
import { type AcrossLogs, dataKeysOf, stillValid, type Unwrapped, unwrappedIn, useOf } from './results.ts';
import { checkSources } from './sources.ts';
import { describeSuspects, type ResolvedSuspect, resolveSuspects, unionOf } from './suspects.ts';

/** What the search of every other log needs to know from this one. */
interface Survey extends Pick<ImpactReport, 'credentials' | 'peers'> {
  readonly all: Tally;
  readonly harmed: readonly HarmedVersion[];
}

interface Assessed extends LogFacts {
  /** This log's part of `--json`. Conclusions need `mergeFacts`. */
  readonly report: ImpactReport;
  readonly affected: Filter;
  /** Those of `facts.gaps` that name a selector which matches nothing in any log. */
  readonly unmatched: readonly string[];
  /** The parts of the window that this log, or a former member's, lacks. `facts.gaps` describes them too. */
  readonly windowGaps: readonly Gap[];
}

/** Returns one report per log, matching freezes, keys and revocations across all logs. `now` is in Unix milliseconds. */
export async function assessImpact(
  logs: readonly NamedLog[],
  query: ImpactQuery,
  now: number,
): Promise<readonly Assessed[]> {
  const { since, until } = query;
  const snapshots = await LogSnapshot.openAll(logs);
  const reported = new Map(logs.map(({ origin }, i) => [origin, snapshots[i]?.coverage ?? {}]));
  const inWindow = new GapSearch(logs, { since, until, reported });
  const ever = new GapSearch(logs, { reported });
  const windowGaps = await Promise.all(logs.map((one) => inWindow.startOf(one)));
  const historyGaps = await Promise.all(logs.map((one) => ever.startOf(one)));
  const sources = await checkSources(logs, query);
  const shared = { affected: new Map<LogSnapshot, Filter>(), unwrapped: new Map<LogSnapshot, Unwrapped>() };
  for (const [i, snapshot] of snapshots.entries()) {
    snapshot.historyGaps = historyGaps[i] ?? [];
    snapshot.checkWindow(logs[i]!.origin, query, windowGaps[i] ?? [], sources.upToDate.has(logs[i]!.origin));
  }
  const changes = await Promise.all(snapshots.map(freezeChanges));
  const freezes = snapshots.map((snapshot, i) => activeFreezes(snapshot, changes[i] ?? []));
  const suspects = await resolveSuspects(snapshots, changes[0] ?? [], query);
  const within: Filter = { since, until, ...(query.except && { not: query.except }) };
  for (const [i, snapshot] of snapshots.entries()) {
    shared.affected.set(snapshot, { ...within, ...unionOf(suspects[i] ?? []) });
  }
  const surveys = new Map<LogSnapshot, Survey>();
  for (const [i, snapshot] of snapshots.entries()) {
    const affected = shared.affected.get(snapshot)!;
    const all = await tally(snapshot, [affected]);
    const decrypted = examine(snapshot, affected, all.uses, DECRYPTING, mostExamined(query));
    shared.unwrapped.set(snapshot, await unwrappedIn(snapshot, decrypted, shared.unwrapped.values()));
    const harmed = await harmedVersions(snapshot, suspects[i]!, all, { since, until });
    surveys.set(snapshot, { all, harmed, ...(await callersOf(snapshot, suspects[i] ?? [], within)) });
  }
  const findings = [];
  for (const [i, snapshot] of snapshots.entries())
    findings.push(await findingsOf(snapshot, suspects[i]!, freezes[i]!, { ...shared, surveys }, query, now));
  if (findings.some(({ encryptionContexts }) => encryptionContexts.disclosed.count > 0))
    for (const [snapshot, affected] of shared.affected)
      await checkRelabelling(snapshot, affected, mostExamined(query));
  const records = await limitedRecordsOf(
    [...shared.affected].map(([snapshot, affected], i) => ({
      snapshot,
      affected,
      byAttacker: attackerRequests(suspects[i] ?? [], within),
    })),
    { limit: query.limit, most: mostExamined(query) },
  );
  const unenforced = await Promise.all(snapshots.map((snapshot) => unenforcedAt(snapshot, sources.former)));
  const unmatched = [...snapshots.map((one) => one.unmatched).reduce((all, one) => all.intersection(one))];
  const ofAll = [...unmatched, ...sources.gaps];
  return findings.map(({ affected, ...found }, i) => {
    const { coverage, endsAt, gaps, notes, containmentUnknown, containmentAssumes } = snapshots[i]!;
    const { logSize, prunedBefore } = coverage;
    const isAlone = logs.length === 1;
    const head = {
      ...(isAlone ? {} : { origin: logs[i]!.origin }),
      since,
      until,
      logSize,
      endsAt,
      prunedBefore,
      containmentUnknown: [...sources.doubts, ...distinctTexts(containmentUnknown)],
      containmentAssumes: [...sources.assumptions, ...distinctTexts(containmentAssumes)],
      unenforced: unenforced[i] ?? [],
    };
    const facts = {
      ...head,
      gaps: [...ofAll, ...distinctTexts(gaps)],
      notes: distinctTexts(notes),
      ...found,
      records: records[i]!,
    };
    const report = reportOf(facts, surveys.get(snapshots[i]!)!, query.limit);
    return {
      facts,
      report,
      affected,
      unmatched,
      windowGaps: [...(windowGaps[i] ?? []), ...sources.acceptable],
    };
  });
}

/** Applies the limit, and omits the keys that were harmed only in other logs. */
function reportOf(facts: ImpactReport, { harmed }: Survey, limit: number): ImpactReport {
  const cut = <T>({ count, listed }: Listed<T>): Listed<T> => ({ count, listed: listed.slice(0, limit) });
  const own = new Set(harmed.map(({ key, version }) => `${key}@${version}`));
  const { disclosed, claimed, without } = facts.encryptionContexts;
  const { locked, undetermined, weakened, reopened, forged } = facts.records;
  return {
    ...facts,
    encryptionContexts: { disclosed: cut(disclosed), claimed: cut(claimed), without },
    credentials: cut(facts.credentials),
    peers: cut(facts.peers),
    unknown: cut({
      count: facts.unknown.count + facts.rejected.count,
      listed: [...facts.unknown.listed, ...facts.rejected.listed].sort((one, other) => other.leaf - one.leaf),
    }),
    records: {
      locked: cut(locked),
      undetermined: cut(undetermined),
      weakened: cut(weakened),
      reopened: cut(reopened),
      forged: cut(forged),
    },
    keys: facts.keys.filter(({ key, version }) => own.has(`${key}@${version}`)),
  };
}

function mostExamined({ examine, limit }: ImpactQuery): number {
  return examine ?? Math.max(limit, DEFAULT_EXAMINED);
}

async function findingsOf(
  snapshot: LogSnapshot,
  resolved: readonly ResolvedSuspect[],
  freezes: Freezes,
  shared: AcrossLogs & { readonly surveys: ReadonlyMap<LogSnapshot, Survey> },
  query: ImpactQuery,
  now: number,
) {
  const { limit } = query;
  const affected = shared.affected.get(snapshot)!;
  const surveys = [...shared.surveys.values()];
  const { all, credentials, peers } = shared.surveys.get(snapshot)!;
  const { rows: activity, uses } = all;

  const read = async (rows: readonly Activity[], filter: Filter): Promise<Listed<Entry>> => {
    const count = sumOf(rows);
    const before = rows.reduce((end, { lastLeaf }) => Math.max(end, lastLeaf + 1), 0);
    // Put `filter` first. Its index columns have few values, and if it matches nothing, the large columns are not read.
    return { count, listed: await snapshot.entries([filter, affected], Math.min(count, limit), before) };
  };
  const released = (operation: readonly string[]) =>
    read(
      uses.filter((row) => row.outcome === 'released' && operation.includes(row.operation)),
      { ...RELEASED, operation },
    );
  const most = mostExamined(query);
  const examined = (...operation: string[]) => examine(snapshot, affected, uses, operation, most);
  const shown = ({ count, listed }: Listed<Entry>) => ({ count, listed: listed.map(useOf) });

  const signing = new Set(uses.map(({ operation }) => operation).filter((name) => name.startsWith('sign')));
  const rejected = uses.filter(({ reason }) => isRejection(reason));
  const unknown = uses.filter(({ outcome }) => outcome === 'unknown');
  const keys = await affectedKeys(snapshot, worstHarms(surveys.flatMap(({ harmed }) => harmed)));
  const withdrawn = keys.filter(({ standing }) => standing === 'withdrawn');
  const encryptionContexts = await encryptionContextsOf(snapshot, affected, activity);
  if (encryptionContexts.disclosed.count > 0 && keys.some(({ harm }) => harm === 'exposed'))
    snapshot.notes.add(
      'a stolen key decrypts the data of every encryption context, not only of those listed',
    );
  const logins = resolved.flatMap((one) => one.logins ?? []);
  return {
    affected,
    uses: sumOf(uses),
    dataKeys: await dataKeysOf(snapshot, shared, await released(['generate-data-key']), limit),
    signed: shown(await released([...signing])),
    decrypted: shown(await released(DECRYPTING)),
    encryptionContexts,
    maced: shown(await released(['mac'])),
    encrypted: shown(await released(['encrypt', 're-encrypt'])),
    unknown: shown(await read(unknown, OUTCOME_UNKNOWN)),
    rejected: shown(await read(rejected, { ...USED, ...REJECTED })),
    certificates: await stillValid(snapshot, examined('sign-certificate'), now, limit),
    sshCertificates: await stillValid(snapshot, examined('sign-ssh-certificate'), now, limit),
    jwts: await stillValid(snapshot, examined('sign-jwt'), now, limit, withdrawn),
    suspects: await describeSuspects(snapshot, resolved, all, freezes, query),
    logins: await describeLogins(snapshot, logins, freezes, now),
    claims: Object.fromEntries(query.claims ?? []),
    split: resolved.find(({ split }) => split !== undefined)?.split,
    activity,
    credentials,
    peers,
    elsewhere: await otherActivity(snapshot, affected, surveys),
    keys,
  };
}

/** Excludes callers that only used a compromised key, token or build, because they are victims. */
function attackerRequests(resolved: readonly ResolvedSuspect[], within: Filter): Filter {
  const ofCallers = resolved.filter(
    ({ suspect, held }) => held === undefined && suspect.kind !== 'generation',
  );
  return { ...within, ...unionOf(ofCallers) };
}

async function callersOf(
  snapshot: LogSnapshot,
  resolved: readonly ResolvedSuspect[],
  within: Filter,
): Promise<Pick<ImpactReport, 'credentials' | 'peers'>> {
  const theirs = attackerRequests(resolved, within);
  const { groups } = await snapshot.count([theirs], ['credential', 'workload', 'peer']);
  const credentials = regroup(groups, (values) => values.slice(0, 2))
    .map((group) => ({ credential: group.values[0]!, workload: group.values[1]!, ...spanOf(group) }))
    .filter(({ credential }) => credential !== '');
  const peers = regroup(groups, (values) => values.slice(2))
    .map((group) => ({ peer: group.values[0]!, ...spanOf(group) }))
    .filter(({ peer }) => peer !== '');
  const newest = <T extends { lastLeaf: number }>(all: T[]): Listed<T> => ({
    count: all.length,
    listed: all.toSorted((one, other) => other.lastLeaf - one.lastLeaf),
  });
  return { credentials: newest(credentials), peers: newest(peers) };
}

/** Returns this log's unaffected entries with a credential that any log shows as affected. */
async function otherActivity(
  snapshot: LogSnapshot,
  affected: Filter,
  surveys: readonly Survey[],
): Promise<readonly Activity[]> {
  const seen = surveys.flatMap((survey) => survey.credentials.listed);
  seen.sort((one, other) => other.lastAt.localeCompare(one.lastAt));
  const credentials = [...new Map(seen.map((one) => [`${one.credential} ${one.workload}`, one])).values()];
  if (credentials.length > MAX_CREDENTIALS)
    snapshot.gaps.add(
      `of ${credentials.length} credentials, only the last ${MAX_CREDENTIALS} were traced for other activity`,
    );
  const followed = credentials.slice(0, MAX_CREDENTIALS);
  const workload = [...new Set(followed.map((one) => one.workload))];
  // Only an optimisation: a credential has one SPIFFE ID, and only votes are logged under another subject.
  const holders = workload.every((name) => name.startsWith('spiffe:'))
    ? { anyOf: [{ workload }, { kind: 'approval' }] }
    : {};
  const credential = followed.map((one) => one.credential);
  return (await tally(snapshot, [holders, { not: affected }, { credential }])).rows;
}
