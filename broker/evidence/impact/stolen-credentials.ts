/** Decides which credentials of a workload a thief holds, from its findings and from the operators' freezes. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { evidenceOf } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { allEntries, countAll, firstEntries, type LogQueries } from '../../audit/query/queries.ts';
import { isSerious } from '../../incident/anomaly/severity.ts';
import { WRONG_NETWORK } from '../../incident/anomaly/signals.ts';
import { FREEZE } from '../../incident/findings/records.ts';
import { frozenNameIn } from '../../incident/impact/freezes.ts';
import type { Window } from '../../incident/impact/report.ts';
import { parseCutOff } from '../../state/cut-offs.ts';
import { absorbedCallers, type Caller, callersBehind, callersIn, earliest } from './finding-callers.ts';
import type { LoggedFinding } from './logged-findings.ts';
import { shifted, windowBefore } from './theft-window.ts';

/** Each costs several queries. */
export const MAX_STOLEN = 20;
const MAX_SIGNS = 50;
/** How long `unfreeze --new-credentials` takes from its freezes of the old keys to its cut-off. */
const RECOVERY_MS = 60_000;
/** A freeze within this time of another sign belongs to the same incident. */
const SAME_INCIDENT_MS = 86_400_000;
/** The reason that `ca issue` suggests for the freeze of a key that it has replaced. */
const ROUTINE_REASON = 'replaced';

export type Credential = Pick<Caller, 'credential' | 'key'>;

export interface Attribution {
  /** Its confirmed misuse and open alerts in the window, and with those its open notices about a network. */
  readonly signs: readonly LoggedFinding[];
  readonly stolen: readonly Credential[];
  /** Why the thief may have further credentials, as a clause. */
  readonly doubt: string | undefined;
  /** The callers that the findings are about. */
  readonly cited: readonly Caller[];
  readonly seen: readonly Caller[];
  /** True if the responders have confirmed the misuse, closed its alerts, and frozen credentials but not the workload. */
  readonly isLimitedToCredentials: boolean;
}

/** @param findings all those of the workload */
export async function attributionOf(
  log: LogQueries,
  workload: string,
  findings: readonly LoggedFinding[],
  window: Window,
): Promise<Attribution> {
  const signs = signsAmong(findings, window);
  const [firstSign] = signs.map(({ firstAt }) => firstAt).sort();
  const freezes = await freezesSince(log, window.since);
  const frozen = frozenCredentials(freezes, workload, firstSign && shifted(firstSign, -SAME_INCIDENT_MS));
  const none = { signs, stolen: [], cited: [], seen: [], isLimitedToCredentials: false };
  if (signs.length + frozen.length === 0) return { ...none, doubt: undefined };
  if (signs.length > MAX_SIGNS) return { ...none, doubt: `it has more than ${MAX_SIGNS} findings` };

  const lookback = firstSign && windowBefore(firstSign);
  const own = { workload, since: window.since && earliest(window.since, lookback) };
  const seen = await callersIn(log, own);
  const behind = await Promise.all(signs.map((sign) => callersBehind(log, sign, seen)));
  const cited = behind.flat();
  const suspected = distinct([...cited, ...fromSameAddress(cited, seen)]);
  const byHand = await frozenAmong(log, own, frozen, seen);
  if (distinct([...suspected, ...byHand]).length > MAX_STOLEN) {
    return { ...none, doubt: `more than ${MAX_STOLEN} credentials are suspect` };
  }
  const origins = await Promise.all(suspected.map((one) => originsOf(log, workload, one)));
  const unexplained = signs.find((_, i) => behind[i]?.length === 0);
  const ofWorkload = operatorFreezes(freezes, workload);
  const doubt = unexplained
    ? `finding ${unexplained.id} does not single out a credential`
    : laterIncident(ofWorkload, signs, freezesOf(byHand, freezes), window);
  const stolen = distinct([...byHand, ...origins.flat()]);
  const isAnswered = doubt === undefined && byHand.length > 0 && isClosed(signs) && ofWorkload.length === 0;
  const isLimitedToCredentials = isAnswered && !(await hasOtherSurge(log, signs, [...byHand, ...suspected]));
  return { signs, stolen, doubt, cited, seen, isLimitedToCredentials };
}

/** True if a credential that nobody suspects would have raised a finding of its own, had none been open. */
async function hasOtherSurge(
  log: LogQueries,
  signs: readonly LoggedFinding[],
  suspects: readonly Credential[],
): Promise<boolean> {
  const absorbed = await Promise.all(signs.map((sign) => absorbedCallers(log, sign)));
  return distinct([...suspects, ...absorbed.flat()]).length > distinct(suspects).length;
}

/** An open alert absorbs its repeats, so it may hide another credential. A denied copy has a verdict of its own. */
function isClosed(signs: readonly LoggedFinding[]): boolean {
  const serious = signs.filter(isSerious);
  return serious.every(({ misuse }) => misuse) && serious.some(({ signal }) => signal !== WRONG_NETWORK);
}

function signsAmong(findings: readonly LoggedFinding[], { since = '', until }: Window): LoggedFinding[] {
  const inWindow = findings
    .filter(({ firstAt }) => until === undefined || firstAt < until)
    .filter(({ acknowledgedAt = since }) => acknowledgedAt >= since);
  if (!inWindow.some(isSerious)) return [];
  return inWindow.filter((one) => isSerious(one) || (one.signal === 'new-network' && !one.acknowledged));
}

/** Returns the freezes and unfreezes that took effect, or may have, oldest first. */
async function freezesSince(log: LogQueries, since: string | undefined): Promise<Entry[]> {
  const filter = { kind: ['freeze', 'unfreeze'], decision: 'allow', not: { performed: 'no' }, since };
  return await Array.fromAsync(allEntries(log, filter, { oldestFirst: true }), ({ entry }) => entry);
}

function operatorFreezes(freezes: readonly Entry[], workload: string): Entry[] {
  return freezes
    .filter(({ kind, operation }) => kind === 'freeze' && operation !== FREEZE.operation)
    .filter((entry) => frozenNameIn(entry) === `workload ${workload}`);
}

function freezesOf(credentials: readonly Credential[], freezes: readonly Entry[]): Entry[] {
  const digests = new Set(credentials.flatMap(({ credential, key }) => [credential, key]));
  return freezes.filter(({ kind, detail }) => kind === 'freeze' && digests.has(String(detail?.['whom'])));
}

/** Returns a doubt if the workload was frozen long after every sign, because that theft may have other credentials. */
function laterIncident(
  ofWorkload: readonly Entry[],
  signs: readonly LoggedFinding[],
  ofCredentials: readonly Entry[],
  { until }: Window,
): string | undefined {
  const last = ofWorkload.findLast(({ time }) => until === undefined || time < until);
  if (last === undefined) return undefined;
  const start = shifted(last.time, -SAME_INCIDENT_MS);
  if (signs.some(({ acknowledgedAt = last.time }) => acknowledgedAt > start)) return undefined;
  if (ofCredentials.some(({ time }) => time > start)) return undefined;
  return 'the workload was frozen more than a day after the last sign of a stolen credential';
}

/** Returns the digests that are frozen for suspicion. A recovery freezes every old key, whoever used it. */
function frozenCredentials(freezes: readonly Entry[], workload: string, since = ''): string[] {
  const recoveries = freezes.filter(({ kind, detail = {} }) => {
    const cutOff = parseCutOff({ kind: String(detail['what']), subject: String(detail['whom']) });
    return kind === 'freeze' && cutOff?.workload === workload;
  });
  const isRecovery = ({ time, detail }: Entry): boolean =>
    recoveries
      .filter((one) => one.detail?.['why'] === detail?.['why'])
      .some((one) => time <= one.time && one.time < shifted(time, RECOVERY_MS));
  const digests = new Set<string>();
  let isWorkloadFrozen = false;
  for (const entry of freezes) {
    const { kind, time, detail = {} } = entry;
    if (frozenNameIn(entry) === `workload ${workload}`) isWorkloadFrozen = kind === 'freeze';
    if (detail['what'] !== 'credential') continue;
    const digest = String(detail['whom']);
    const isRoutine = detail['why'] === ROUTINE_REASON || (isWorkloadFrozen && isRecovery(entry));
    if (kind === 'unfreeze') digests.delete(digest);
    else if (time >= since && !isRoutine) digests.add(digest);
  }
  return [...digests].filter((digest) => /^[0-9a-f]{64}$/.test(digest));
}

/** Returns those of the digests that name a credential, a key or evidence of the workload. */
async function frozenAmong(
  log: LogQueries,
  own: Filter,
  digests: readonly string[],
  seen: readonly Caller[],
): Promise<Credential[]> {
  if (digests.length === 0) return [];
  const frozen = new Set(digests);
  const direct = seen.filter(({ credential, key }) => frozen.has(credential) || frozen.has(key));
  const { groups } = await countAll(log, { ...own, evidence: digests }, ['evidence']);
  const known = new Set(direct.map(({ credential }) => credential));
  const evidence = groups
    .flatMap(({ values }) => values)
    .filter((digest) => frozen.has(digest) && !known.has(digest));
  const named = direct.toSorted(
    (a, b) => Number(frozen.has(b.credential)) - Number(frozen.has(a.credential)),
  );
  return distinct([...named, ...evidence.map((credential) => ({ credential, key: '' }))]);
}

/** Returns the callers at each address that appeared nearer to a cited request from it than to the workload's first. */
function fromSameAddress(cited: readonly Caller[], seen: readonly Caller[]): Caller[] {
  const oldestFirst = seen.toSorted((one, other) => one.firstAt.localeCompare(other.firstAt));
  const [usual = [], ...later] = Map.groupBy(oldestFirst, ({ address }) => address).values();
  const isCited = ({ credential, address }: Caller): boolean =>
    cited.some((one) => one.credential === credential && one.address === address);
  const startOf = ([first]: readonly Caller[]): number => Date.parse(first?.firstAt ?? '');
  const cameWithThief = (callers: readonly Caller[]): boolean =>
    startOf(callers.filter(isCited)) - startOf(callers) <= startOf(callers) - startOf(usual);
  return later.filter((callers) => callers.some(isCited) && cameWithThief(callers)).flat();
}

/** Whoever has a renewed certificate may have had its whole line, and a bearer token can be exchanged again. */
async function originsOf(log: LogQueries, workload: string, caller: Credential): Promise<Credential[]> {
  const { entries } = await firstEntries(log, { workload, credential: caller.credential }, { limit: 1 });
  const entry = entries[0]?.entry;
  if (entry === undefined) return [caller];
  const first = evidenceOf(entry)?.find(({ kind, sub }) => kind === 'requester' && sub === workload);
  const root = first && { credential: String(first.digest), key: String(first.claims?.['key'] ?? '') };
  // The token of a subject that it acted for is not the workload's.
  const tokens = (evidenceOf({ ...entry, attested: { evidence: entry.attested?.evidence ?? [] } }) ?? [])
    .filter(({ kind }) => kind === 'oidc' || kind === 'jwt-svid')
    .map(({ digest }) => ({ credential: String(digest), key: '' }));
  return [root ?? caller, ...tokens];
}

/** Keeps the first credential of each key, because an assessment follows the key to the others. */
export function distinct(credentials: readonly Credential[]): Credential[] {
  const byKey = new Map<string, Credential>();
  for (const { credential, key } of credentials) byKey.getOrInsert(key || credential, { credential, key });
  return [...byKey.values()];
}

/** Matches the requests with the credential, with its key, or with anything derived from it. */
export function requestsWith({ credential, key }: Credential): Filter {
  return key === '' ? { credential } : { anyOf: [{ credential }, { credentialKey: key }] };
}

/**
 * Returns the addresses from which the owner used a credential of which the thief has a copy. They must precede the
 * thief's. A thief can move too, so they must also be in a usual network, or stay in use beside the thief's.
 */
export async function ownerAddresses(
  log: LogQueries,
  stolen: Credential,
  { signs, cited, seen }: Attribution,
): Promise<string[]> {
  const foreign = cited.filter(({ address }) => address !== '');
  if (foreign.length === 0) return [];
  const [since] = seen.map(({ firstAt }) => firstAt).sort();
  const { groups } = await countAll(log, { ...requestsWith(stolen), since }, ['peer']);
  const isForeign = (address = ''): boolean => foreign.some((one) => one.address === address);
  const arrivals = [
    ...groups.filter(({ values }) => isForeign(values[0])),
    ...foreign.filter(({ credential }) => credential === stolen.credential),
  ];
  const [arrival] = arrivals.map(({ firstAt }) => firstAt).sort();
  if (arrival === undefined) return [];
  const earlier = groups.filter(({ values, firstAt }) => values[0] !== '' && firstAt < arrival);
  const isByNetwork = signs.some(({ signal }) => signal === 'new-network' || signal === WRONG_NETWORK);
  if (!isByNetwork && !earlier.some(({ lastAt }) => lastAt > arrival)) return [];
  return earlier.flatMap(({ values }) => values);
}
