/**
 * Tells a thief's key uses from the workload's other use, for `audit impact`, the incident report and the console.
 * This orders an answer and never shrinks it: the assessment's own figures, steps and verdict cover all that was asked.
 */

import type { Filter } from '../../audit/query/filter.ts';
import { mergedLog, type NamedLog } from '../../audit/query/multi-log.ts';
import { countAll, type LogQueries } from '../../audit/query/queries.ts';
import { distinctTexts, type Text } from '../../common/advice.ts';
import { isSerious } from '../../incident/anomaly/severity.ts';
import { type Assessment, mergeFacts } from '../../incident/impact/assessment.ts';
import { assessImpact } from '../../incident/impact/impact.ts';
import { USED } from '../../incident/impact/log-snapshot.ts';
import type { ImpactQuery, Suspect } from '../../incident/impact/report.ts';
import { type Containment, containmentOf } from './containment.ts';
import { findingsAbout, type LoggedFinding } from './logged-findings.ts';
import {
  type Attribution,
  attributionOf,
  type Credential,
  distinct,
  MAX_STOLEN,
  ownerAddresses,
  requestsWith,
} from './stolen-credentials.ts';
import { windowBefore } from './theft-window.ts';

type Assessed = Awaited<ReturnType<typeof assessImpact>>;

export interface Compromise extends Assessment {
  readonly theft?: Theft;
  /** Why every use counts as the thief's although there are signs of a theft, as a clause. */
  readonly notToldApart?: string;
  /** The start of a window that would include the latest misuse or alert before this one. */
  readonly earlierMisuseSince?: string;
}

export interface Theft {
  /** `stolen` needs a confirmed finding. `selected` are the query's own. */
  readonly basis: 'stolen' | 'suspect' | 'selected';
  readonly credentials: readonly string[];
  /** For a copied credential, the addresses whose requests count as the owner's. */
  readonly ownerAddresses: readonly string[];
  /** True if its key uses began before the first finding, so that some may be the owner's. */
  readonly mayIncludeOwner: boolean;
  /** What the credentials did, and the filter for those entries. */
  readonly impact: Assessment;
  readonly filter: Filter;
  readonly other: OtherUse;
  /** Set if the response was limited to the credentials. The Overview and the periodic report then show this verdict. */
  readonly alone?: Containment | undefined;
}

interface OtherUse {
  readonly uses: number;
  /** Those with a suspect credential that the query did not select. */
  readonly suspectUses: number;
  readonly rows: readonly { readonly operation: string; readonly key: string; readonly count: number }[];
  readonly filter: Filter;
}

export interface AssessedQuery {
  readonly query: ImpactQuery;
  readonly assessed: Assessed;
}

interface Scope extends AssessedQuery {
  readonly logs: readonly NamedLog[];
  readonly merged: Assessment;
  readonly now: number;
}

export async function assessCompromise(
  logs: readonly NamedLog[],
  query: ImpactQuery,
  now: number,
): Promise<{ assessed: Assessed; merged: Compromise }> {
  const assessed = await assessImpact(logs, query, now);
  const merged = mergeFacts(assessed, query.limit);
  return { assessed, merged: await withTheft({ logs, query, assessed, merged, now }) };
}

/** Returns `merged` unchanged unless the query selects only workloads and credentials. */
export async function withTheft(scope: Scope): Promise<Compromise> {
  const { logs, query, merged } = scope;
  const named = namesOf(query, 'workload');
  if (named.length + namesOf(query, 'credential').length < query.suspects.length) return merged;
  const workloads = named.length > 0 ? named : holdersIn(merged);
  if (workloads.length === 0 || workloads.length > MAX_STOLEN) return merged;
  const findings = await findingsAbout(logs, workloads);
  const attributions: Attribution[] = [];
  for (const workload of workloads) {
    const own = findings.filter((one) => one.workload === workload);
    attributions.push(await attributionOf(mergedLog(logs), workload, own, query));
  }
  const whole = { ...merged, ...earlierMisuse(findings, query) };
  const hasSigns = attributions.some(({ signs }) => signs.length > 0);
  const undivided = (why: string): Compromise =>
    hasSigns && merged.uses > 0 ? { ...whole, notToldApart: why } : whole;
  const doubt = named.length > 0 ? doubtAbout(workloads, attributions) : undefined;
  if (doubt !== undefined) return undivided(doubt);
  const theft = await theftOf(scope, workloads, attributions);
  if (theft.other.uses === 0) return undivided('no credential or address sets any key use apart');
  return { ...whole, theft, notes: distinctTexts([...merged.notes, ...ownGaps(theft.impact, merged)]) };
}

/** Returns the verdict about a workload's stolen credentials, if the responders have limited the case to them. */
export async function containmentOfStolen(
  logs: readonly NamedLog[],
  workload: string,
  since: string,
  now: number,
): Promise<(Containment & { readonly credentials: readonly string[] }) | undefined> {
  const findings = await findingsAbout(logs, [workload]);
  if (!findings.some(({ misuse }) => misuse)) return undefined;
  const attribution = await attributionOf(mergedLog(logs), workload, findings, { since });
  const verdict = await verdictAlone(logs, [attribution], since, now);
  return verdict && { ...verdict, credentials: attribution.stolen.map(({ credential }) => credential) };
}

/** Counts every use of the credentials, from any address, because a copy also works at the owner's. */
async function verdictAlone(
  logs: readonly NamedLog[],
  attributions: readonly Attribution[],
  since: string | undefined,
  now: number,
): Promise<Containment | undefined> {
  if (!attributions.every(({ isLimitedToCredentials }) => isLimitedToCredentials)) return undefined;
  const suspects = attributions.flatMap(({ stolen }) => stolen.map(suspectOf));
  return containmentOf(mergeFacts(await assessImpact(logs, { suspects, since, limit: 1 }, now), 1));
}

/** Returns one filter for the affected entries of all logs. */
export function affectedIn(assessed: Assessed): Filter {
  const anyOf = [...new Map(assessed.map(({ affected }) => [JSON.stringify(affected), affected])).values()];
  const [only, second] = anyOf;
  return only !== undefined && second === undefined ? only : { anyOf };
}

async function theftOf(
  scope: Scope,
  workloads: readonly string[],
  attributions: readonly Attribution[],
): Promise<Theft> {
  const { logs, query, now } = scope;
  const log = mergedLog(logs);
  const isSelected = namesOf(query, 'workload').length === 0;
  const suspected = attributions.flatMap(({ stolen }) => stolen);
  const selected = selectedCredentials(query, attributions);
  const stolen = distinct(isSelected ? selected : [...selected, ...suspected]);
  const copies = await copiesAmong(log, stolen, attributions);
  const except = copies.map(({ copy, peer }) => ({ allOf: [requestsWith(copy)], peer }));
  const suspects = isSelected ? query.suspects : stolen.map(suspectOf);
  const narrowed = { ...query, suspects, except: except.length > 0 ? { anyOf: except } : undefined };
  const assessed =
    isSelected && except.length === 0 ? scope.assessed : await assessImpact(logs, narrowed, now);
  const impact = mergeFacts(assessed, query.limit);
  const filter = affectedIn(assessed);
  const whole = affectedIn(scope.assessed);
  const around = isSelected ? { anyOf: [whole, { workload: workloads }] } : whole;
  const others = { ...USED, since: query.since, until: query.until, allOf: [around], not: filter };
  const signs = attributions.flatMap((one) => one.signs);
  const [firstSign = ''] = signs.map(({ firstAt }) => firstAt).sort();
  const unselected = distinct([...stolen, ...suspected]).slice(stolen.length);
  return {
    basis: isSelected ? 'selected' : basisOf(signs),
    credentials: stolen.map(({ credential }) => credential),
    ownerAddresses: [...new Set(copies.flatMap(({ peer }) => peer))],
    mayIncludeOwner: impact.activity.some(({ kind, firstAt }) => kind === 'key-use' && firstAt < firstSign),
    impact,
    filter,
    other: await otherUse(log, others, unselected),
    alone: isSelected ? undefined : await verdictAlone(logs, attributions, query.since, now),
  };
}

/** Returns what only the search for the credentials lacks, such as entries that record no key. */
function ownGaps(impact: Assessment, whole: Assessment): Text[] {
  const known = new Set(whole.gaps.map(String));
  return impact.gaps.filter((gap) => !known.has(String(gap)));
}

function basisOf(signs: readonly LoggedFinding[]): Theft['basis'] {
  return signs.some(({ misuse }) => misuse) ? 'stolen' : 'suspect';
}

function doubtAbout(workloads: readonly string[], attributions: readonly Attribution[]): string | undefined {
  const stated = attributions.find(({ doubt }) => doubt !== undefined);
  if (stated !== undefined) return stated.doubt;
  const unnamed = workloads.find((_, i) => attributions[i]?.stolen.length === 0);
  if (unnamed !== undefined) return `nothing singles out a credential of ${unnamed}`;
  const { length } = attributions.flatMap(({ stolen }) => stolen);
  return length > MAX_STOLEN ? `more than ${MAX_STOLEN} credentials are suspect` : undefined;
}

function selectedCredentials(query: ImpactQuery, attributions: readonly Attribution[]): Credential[] {
  const seen = attributions.flatMap((one) => one.seen);
  return namesOf(query, 'credential').map((name) => {
    const found = seen.find(({ credential, key }) => credential === name || key === name);
    return found ?? { credential: name, key: '' };
  });
}

async function copiesAmong(
  log: LogQueries,
  stolen: readonly Credential[],
  attributions: readonly Attribution[],
) {
  const copies: { copy: Credential; peer: string[] }[] = [];
  // An unexplained finding may be about the owner's address.
  const [attribution, second] = attributions.filter(({ signs }) => signs.length > 0);
  if (attribution === undefined || attribution.doubt !== undefined || second !== undefined) return copies;
  for (const copy of stolen.slice(0, MAX_STOLEN)) {
    const peer = await ownerAddresses(log, copy, attribution);
    if (peer.length > 0) copies.push({ copy, peer });
  }
  return copies;
}

async function otherUse(
  log: LogQueries,
  filter: Filter,
  unselected: readonly Credential[],
): Promise<OtherUse> {
  const { groups, total } = await countAll(log, filter, ['operation', 'key']);
  const rows = groups.map(({ values: [operation = '', key = ''], count }) => ({ operation, key, count }));
  rows.sort(
    (a, b) => b.count - a.count || `${a.operation} ${a.key}`.localeCompare(`${b.operation} ${b.key}`),
  );
  const anyOf = unselected.map(requestsWith);
  const suspect = anyOf.length > 0 ? await countAll(log, { allOf: [filter], anyOf }, []) : undefined;
  return { uses: total, suspectUses: suspect?.total ?? 0, rows, filter };
}

function earlierMisuse(findings: readonly LoggedFinding[], { since = '' }: ImpactQuery) {
  const times = findings.filter(isSerious).map(({ firstAt }) => firstAt);
  const latest = times
    .filter((time) => time < since)
    .sort()
    .at(-1);
  return latest === undefined ? {} : { earlierMisuseSince: windowBefore(latest) };
}

function holdersIn({ activity }: Assessment): string[] {
  return [...new Set(activity.map(({ workload }) => workload))].filter((id) => id.startsWith('spiffe://'));
}

function namesOf({ suspects }: ImpactQuery, wanted: Suspect['kind']): string[] {
  return suspects.filter(({ kind }) => kind === wanted).map(({ name }) => name);
}

function suspectOf({ credential }: Credential): Suspect {
  return { kind: 'credential', name: credential };
}
