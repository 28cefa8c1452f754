/** Resolves each compromised item to the entries that involve it, and reports its current status. */

import { canonicalClaimValue, claimSpellings, claimSubject } from '../../../policy/names/claim-name.ts';
import { claimDimension, isDimension } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { ORIGIN_ISSUER } from '../../identity/origin.ts';
import { type Tally, tally } from './activity.ts';
import { credentialsIn, type FollowedKey, followKey, type SeenCredential } from './credential-keys.ts';
import { activeFreezes, type FreezeChange, type Freezes, frozenKeysOf } from './freezes.ts';
import { type LogSnapshot, RELEASED, spanOf, sumOf, USED } from './log-snapshot.ts';
import { caKeysOf, requestsWith, type TracedLogin, traceLogins } from './logins.ts';
import { holdsCredentials, justAfter, recoveryOf, type Unfreeze, unfreezeOf } from './recovery.ts';
import type {
  Citation,
  ClaimBreakdown,
  ImpactQuery,
  Recovery,
  Suspect,
  SuspectReport,
  Window,
} from './report.ts';
import { RuntimeManifests } from './runtime-manifests.ts';
import {
  isAdministrator,
  isKeyUsable,
  unfrozenKeysOfWorkload,
  unfrozenTokens,
  unfrozenWithKey,
} from './unfrozen-credentials.ts';

interface SuspectFilters {
  /** Matches the item's entries at any time. */
  readonly filter: Filter;
  /** Set only if key material is exposed. Matches the keys' self-test entries, which also exist for unused keys. */
  readonly held?: Filter;
  /** The names under which a freeze would record the item, if they differ from its own. */
  readonly frozenAs?: readonly string[];
  /** For each claim that narrows an issuer, the freezes that together block the selected evidence. */
  readonly claimFreezes?: readonly (readonly string[])[];
  /** Matches the issuer's entries that the known-good list clears. */
  readonly cleared?: Filter;
  readonly split?: ClaimBreakdown;
}

export interface ResolvedSuspect extends SuspectFilters {
  readonly suspect: Suspect;
  readonly followed?: FollowedKey | undefined;
  readonly logins?: readonly TracedLogin[];
  readonly unfreeze?: Unfreeze;
  readonly recovery?: Recovery;
  /** Set if `filter` omits the requests that followed an unfreeze. Matches those too. */
  readonly atAnyTime?: Filter;
}

/** The kinds whose entries are an attacker's requests, so that the certificates in them are the attacker's. */
const REQUESTERS: readonly string[] = [
  'workload',
  'credential',
  'ca',
  'issuer',
  'approver',
  'rule',
  'subject',
  'peer',
];

/** Returns the suspects for each log. A key or login that one log reveals is followed in all of them. */
export async function resolveSuspects(
  snapshots: readonly LogSnapshot[],
  changes: readonly FreezeChange[],
  query: ImpactQuery,
): Promise<ResolvedSuspect[][]> {
  const [first] = snapshots;
  if (first === undefined) return [];
  const freezes = activeFreezes(first, changes);
  const keys = new Map<Suspect, FollowedKey>();
  for (const suspect of query.suspects)
    if (suspect.kind === 'credential') keys.set(suspect, await followKey(snapshots, suspect, freezes, query));
  const byLog = new Map<LogSnapshot, ResolvedSuspect[]>();
  for (const snapshot of snapshots) byLog.set(snapshot, await resolveIn(snapshot, query, keys));
  await endAtUnfreezes(byLog, changes, query);
  const logins = new Map<Suspect, TracedLogin[]>();
  for (const [i, suspect] of query.suspects.entries()) {
    if (!REQUESTERS.includes(suspect.kind)) continue;
    const requesters = new Map([...byLog].map(([snapshot, resolved]) => [snapshot, resolved[i]!.filter]));
    logins.set(suspect, await traceLogins(requesters, query));
  }
  return [...byLog.values()].map((resolved) =>
    resolved.map((one) => withLogins(one, logins.get(one.suspect))),
  );
}

/** Narrows each suspect to the requests from before its owner got it back. The first log decides for all. */
async function endAtUnfreezes(
  byLog: Map<LogSnapshot, ResolvedSuspect[]>,
  changes: readonly FreezeChange[],
  query: ImpactQuery,
): Promise<void> {
  const [first] = byLog;
  if (first === undefined) return;
  const [snapshot, resolved] = first;
  const endings: Partial<ResolvedSuspect>[] = [];
  for (const one of resolved) endings.push(await endingOf(snapshot, one, changes, query));
  for (const [log, suspects] of byLog) {
    byLog.set(
      log,
      suspects.map((one, i) => ({ ...one, ...endings[i] })),
    );
  }
}

async function endingOf(
  snapshot: LogSnapshot,
  { suspect, filter, held, claimFreezes = [] }: ResolvedSuspect,
  changes: readonly FreezeChange[],
  query: ImpactQuery,
): Promise<Partial<ResolvedSuspect>> {
  const { kind, name } = suspect;
  const [claims = []] = claimFreezes;
  // The unfreeze of one claim value says nothing about the others.
  const frozenAs = claims.length === 1 ? `claim ${claims[0]}` : `${kind} ${name}`;
  const own = changes.filter((change) => change.name === frozenAs);
  const unfreeze = unfreezeOf(suspect, own, query);
  if (unfreeze === undefined) return {};
  const later = justAfter(unfreeze.time);
  if (!holdsCredentials(suspect)) {
    if (held !== undefined || !query.unfrozenAt?.has(name)) return { unfreeze };
    return { unfreeze, atAnyTime: filter, filter: { allOf: [filter], until: later } };
  }
  const freezes = activeFreezes(snapshot, changes);
  const found = await recoveryOf({ snapshot, suspect, filter, freezes, unfreeze, since: query.since });
  if (found === undefined) return { unfreeze };
  snapshot.notes.add(
    `requests of ${name} with new credentials count as its owner's. If it was compromised again, freeze it, or assess it again from ${later} on`,
  );
  return { unfreeze, atAnyTime: filter, ...found };
}

function withLogins(resolved: ResolvedSuspect, logins: readonly TracedLogin[] = []): ResolvedSuspect {
  const derived = requestsWith(logins);
  if (derived.length === 0) return { ...resolved, logins };
  return { ...resolved, logins, filter: { anyOf: [resolved.filter, ...derived] } };
}

/** Adds the entries whose certificate names the suspect as its origin, which issuers and digests already match. */
async function withOrigin(
  snapshot: LogSnapshot,
  { kind, name }: Suspect,
  reach: SuspectFilters,
): Promise<SuspectFilters> {
  if (kind !== 'workload' && kind !== 'subject') return reach;
  const derived = { [claimDimension(ORIGIN_ISSUER, 'sub')]: name };
  // Counts by workload alone are faster, so keep that filter if nothing is derived.
  const found = await Promise.all(snapshot.all.map((log) => log.last([derived])));
  if (!found.some(Boolean)) return reach;
  return { ...reach, filter: { anyOf: [reach.filter, derived] } };
}

async function resolveIn(
  snapshot: LogSnapshot,
  query: ImpactQuery,
  keys: ReadonlyMap<Suspect, FollowedKey>,
): Promise<ResolvedSuspect[]> {
  let reading: Promise<RuntimeManifests> | undefined;
  const generations = () => (reading ??= RuntimeManifests.read(snapshot));
  const resolved: ResolvedSuspect[] = [];
  for (const suspect of query.suspects) {
    const followed = keys.get(suspect);
    const reach = await withOrigin(snapshot, suspect, await filtersOf(suspect, query, generations, followed));
    const { kind, name } = suspect;
    // A mistyped name must not look like an absence of impact.
    if ((await snapshot.last([{ anyOf: [reach.filter, reach.held ?? { anyOf: [] }] }])) === undefined) {
      const narrowed = kind === 'issuer' && query.claims?.size ? ' with these claims' : '';
      noteUnmatched(snapshot, `involves ${kind} ${name}${narrowed}`);
    }
    await noteLimits(snapshot, suspect, query, followed);
    resolved.push({
      suspect,
      followed,
      ...(kind === 'issuer' && query.split
        ? await splitByClaim(snapshot, name, reach.filter, query.split, query)
        : reach),
    });
  }
  return resolved;
}

/** A role with a scope gets the same words for a hidden name as for an unknown one. */
function noteUnmatched({ coverage, unmatched }: LogSnapshot, what: string): void {
  const hidden = `no entry that your role can read ${what}: it may be outside your role's scope`;
  unmatched.add(coverage.scoped ? hidden : `no entry, at any time, ${what}: check the spelling`);
}

/** Suspects of one dimension share a condition, because a filter allows many values but few parts. */
export function unionOf(resolved: readonly ResolvedSuspect[]): Filter {
  const filters = resolved.flatMap(({ filter }) =>
    Object.keys(filter).join() === 'anyOf' ? (filter.anyOf ?? []) : filter,
  );
  const anyOf = [...Map.groupBy(filters, (filter) => Object.keys(filter).join())].flatMap(
    ([name, alike]): Filter[] =>
      isDimension(name) ? [{ [name]: alike.flatMap((filter) => filter[name] ?? []) }] : alike,
  );
  return anyOf.length === 1 ? anyOf[0]! : { anyOf };
}

async function filtersOf(
  suspect: Suspect,
  query: ImpactQuery,
  generations: () => Promise<RuntimeManifests>,
  followed: FollowedKey | undefined,
): Promise<SuspectFilters> {
  const { kind, name, aliases = [] } = suspect;
  switch (kind) {
    case 'workload':
    case 'ca':
    case 'approver':
    case 'rule':
    case 'peer':
      return { filter: { [kind]: name } };
    case 'subject':
      return { filter: { onBehalfOf: name } };
    case 'credential':
      return {
        filter: { credential: followed?.credentials ?? name },
        frozenAs: [name, ...aliases, ...(followed?.keys ?? [])],
      };
    case 'issuer': {
      const claims = [...(query.claims ?? [])];
      const allOf = claims.map(([claim, values]) => ({
        [claimDimension(name, claim)]: claimSpellings(values),
      }));
      const claimFreezes = claims.map(([claim, values]) =>
        values.map((value) => claimSubject(name, claim, value)),
      );
      return { filter: { issuer: name, allOf }, claimFreezes };
    }
    case 'key': {
      const [key = '', version] = name.split('@');
      return { filter: { key, version, kind: 'key-use' }, held: { key, version }, frozenAs: [key] };
    }
    case 'token': {
      const token = (await generations()).token(name);
      return {
        filter: { token: token.serials, kind: 'key-use' },
        held: { token: token.serials },
        // A cluster freezes a token by its serial.
        frozenAs: [token.name, ...token.serials],
      };
    }
    case 'firmware':
    case 'module':
      return (await generations()).onTokens(suspect, query);
    case 'generation':
      return { filter: { generation: name.length === 64 ? (await generations()).running(name) : name } };
    default:
      return kind satisfies never;
  }
}

async function noteLimits(
  snapshot: LogSnapshot,
  { kind, name, aliases }: Suspect,
  { since, until, claims }: ImpactQuery,
  followed: FollowedKey | undefined,
): Promise<void> {
  if (followed?.keys?.length === 0 && aliases === undefined)
    snapshot.notes.add(
      'an attacker can give an ECDSA-signed X.509-SVID a second fingerprint: pass the certificate file to find both',
    );
  if (kind === 'approver') await notePrunedVotes(snapshot, { since, until });
  if (kind === 'issuer')
    for (const claim of claims ?? []) await noteClaim(snapshot, name, claim, { since, until });
  if (kind !== 'ca') return;
  const { total } = await snapshot.count([
    USED,
    { since, until, ca: '', issuer: '', not: { credential: '' } },
  ]);
  if (total > 0) {
    snapshot.gaps.add(
      `the log does not record the CA of ${total} of the uses in the window: query by workload too`,
    );
  }
}

/** A use cites votes by leaf index, and only the vote entries name the approvers. */
async function notePrunedVotes(snapshot: LogSnapshot, window: Window): Promise<void> {
  const { prunedBefore } = snapshot.coverage;
  if (prunedBefore === 0) return;
  const { groups } = await snapshot.count([{ ...window, not: { vote: '' } }], ['vote']);
  if (groups.some(({ values }) => Number(values[0]) < prunedBefore))
    snapshot.gaps.add('entries in the window cite votes that were pruned, so their approvers are unknown');
}

/** Reports the uses that a claim filter misses because their entries lack the claim, even if the JWT had it. */
async function noteClaim(
  snapshot: LogSnapshot,
  issuer: string,
  [claim, values]: readonly [string, readonly string[]],
  window: Window,
): Promise<void> {
  const dimension = claimDimension(issuer, claim);
  if (values.length > 1) {
    const { groups } = await snapshot.count([{ [dimension]: claimSpellings(values) }], [dimension]);
    const seen = new Set(groups.map((group) => group.values[0]));
    for (const value of values.filter((one) => !seen.has(one) && !seen.has(canonicalClaimValue(one)))) {
      noteUnmatched(snapshot, `has ${claim} ${value}`);
    }
  }
  const lacking: Filter = { [dimension]: '' };
  const [without] = (await snapshot.count([{ ...window, issuer }, lacking, USED], ['kind'])).groups;
  if (without === undefined) return;
  const leftOut = `${without.count} of the uses of ${issuer} in the window have no ${claim} in their entries, and are left out`;
  // If an earlier entry has the claim, it was being recorded, so these JWTs probably omitted an optional claim.
  if (await snapshot.last([{ issuer, not: lacking }], without.firstLeaf)) snapshot.notes.add(leftOut);
  else snapshot.gaps.add(`${leftOut}: it may not have been recorded yet, so query without it too`);
}

/** Selects entries by their unlisted values, so that an attacker is not cleared by also presenting a known-good JWT. */
async function splitByClaim(
  snapshot: LogSnapshot,
  issuer: string,
  all: Filter,
  { claim, knownGood }: NonNullable<ImpactQuery['split']>,
  { since, until }: Window,
): Promise<SuspectFilters> {
  const dimension = claimDimension(issuer, claim);
  const inWindow = [all, { since, until }];
  const { groups } = await snapshot.count(inWindow, [dimension]);
  const listed = new Set([...(knownGood ?? [])].map(canonicalClaimValue));
  const suspicious = groups.filter(
    ({ values: [value = ''] }) => value === '' || !listed.has(canonicalClaimValue(value)),
  );
  const isAnyCleared = suspicious.length < groups.length;
  const unlisted = isAnyCleared ? { [dimension]: suspicious.map(({ values }) => values[0]!) } : {};
  const used = await snapshot.count([...inWindow, unlisted, USED], [dimension]);
  const usesOf = new Map(used.groups.map(({ values, count }) => [values[0]!, count]));
  const values = suspicious
    .map((group) => ({ value: group.values[0]!, uses: usesOf.get(group.values[0]!) ?? 0, ...spanOf(group) }))
    .sort((one, other) => one.firstLeaf - other.firstLeaf);
  if (values.some(({ value }) => value === ''))
    snapshot.notes.add(
      `evidence without the claim ${claim} counts as affected: entries have only the claims under \`record\` of ${issuer}`,
    );
  if (knownGood === undefined)
    return { filter: all, split: { issuer, claim, knownGoodUses: undefined, values } };
  if (!isAnyCleared) {
    if (groups.length > 0)
      snapshot.notes.add(`no ${claim} in the window is on the list: check that it is a list of that claim`);
    return { filter: all, split: { issuer, claim, knownGoodUses: 0, values } };
  }
  snapshot.notes.add(
    `the list clears all evidence with a known-good ${claim}, including a JWT stolen from that source`,
  );
  const cleared = { allOf: [all], not: unlisted };
  const knownGoodUses = (await snapshot.count([...inWindow, USED])).total - used.total;
  return { filter: { allOf: [all, unlisted] }, cleared, split: { issuer, claim, knownGoodUses, values } };
}

export async function describeSuspects(
  snapshot: LogSnapshot,
  resolved: readonly ResolvedSuspect[],
  all: Tally,
  freezes: Freezes,
  { since, until, limit }: ImpactQuery,
): Promise<SuspectReport[]> {
  const window = { since, until };
  const reports: SuspectReport[] = [];
  for (const one of resolved) {
    const { suspect, filter, cleared, claimFreezes = [] } = one;
    const { uses } = resolved.length === 1 ? all : await tally(snapshot, [filter, window]);
    const [used] = uses.toSorted((one, other) => one.firstLeaf - other.firstLeaf);
    const good =
      cleared ?? (window.since === undefined ? undefined : { allOf: [filter], until: window.since });
    reports.push({
      ...suspect,
      uses: sumOf(uses),
      firstUse: used && { leaf: used.firstLeaf, time: used.firstAt },
      lastGoodUse: good && (await snapshot.last([good, RELEASED, { until: window.until }], used?.firstLeaf)),
      lastUse: await snapshot.last([one.atAnyTime ?? filter, USED]),
      frozen: freezeOf(one, freezes),
      ...(claimFreezes[0] && { unfrozenClaims: unfrozenClaims(claimFreezes[0], freezes) }),
      ...(one.unfreeze && { wasUnfrozen: true }),
      ...(await remainingAccess(snapshot, one, freezes, since, limit)),
    });
  }
  return reports;
}

/** Returns the first freeze that blocks the suspect, and relies on no other. */
function freezeOf(resolved: ResolvedSuspect, freezes: Freezes): Citation | undefined {
  const { suspect, claimFreezes = [], frozenAs = [suspect.name] } = resolved;
  // Only its withdrawal contains a stolen key.
  const deciding = suspect.kind === 'key' ? freezes.forAdvice() : freezes;
  for (const name of frozenAs) {
    const freeze = deciding.get(`${suspect.kind} ${name}`);
    if (freeze !== undefined) return freeze;
  }
  const blocking = claimFreezes.find((claims) => unfrozenClaims(claims, freezes).length === 0);
  return blocking?.map((claim) => freezes.get(`claim ${claim}`))[0];
}

function unfrozenClaims(claims: readonly string[], freezes: Freezes): string[] {
  const logged = freezes.forAdvice();
  return claims.filter((claim) => !logged.has(`claim ${claim}`));
}

type RemainingAccess = Pick<
  SuspectReport,
  'isKeyUsable' | 'isRoleUnknown' | 'unfrozenCredentials' | 'recovery'
>;

/** Reports what a freeze of the suspect leaves to the attacker, at once or after it is lifted. */
async function remainingAccess(
  snapshot: LogSnapshot,
  { suspect, filter, followed, unfreeze, recovery, logins = [] }: ResolvedSuspect,
  freezes: Freezes,
  since: string | undefined,
  limit: number,
): Promise<RemainingAccess> {
  if (followed !== undefined) {
    if (!isKeyUsable(followed, freezes)) return {};
    const open = unfrozenWithKey(suspect.name, followed, freezes);
    return { isKeyUsable: true, unfrozenCredentials: { count: open.length, listed: open.slice(0, limit) } };
  }
  if (!holdsCredentials(suspect)) return {};
  if (recovery) return { recovery, isKeyUsable: false, unfrozenCredentials: { count: 0, listed: [] } };
  // Certificates under a subordinate CA end when it is revoked.
  const ca = caKeysOf(logins);
  const until = unfreeze && justAfter(unfreeze.time);
  const theirs = { until, allOf: [filter], ...(ca.length > 0 && { not: { ca } }) };
  // A key can be certified again, so one of any age counts. Those in a subject's entries belong to its workloads.
  const { keys, ...role } =
    suspect.kind === 'workload'
      ? await keysOfWorkload(snapshot, suspect.name, theirs, freezes)
      : { keys: [], isKeyUsable: false };
  const tokens = await unfrozenTokens(snapshot, { ...theirs, since }, suspect, freezes.forAdvice());
  const listed = [...keys.slice(0, limit), ...tokens.slice(0, limit).map((digest) => ({ digest }))];
  return { ...role, unfrozenCredentials: { count: keys.length + tokens.length, listed } };
}

/** Returns the workload's unfrozen keys, and whether one of its keys can lift the freeze of its name. */
async function keysOfWorkload(snapshot: LogSnapshot, workload: string, theirs: Filter, freezes: Freezes) {
  const canUnfreeze = await isAdministrator(snapshot, workload);
  const deciding = canUnfreeze === false ? freezes.forAdvice() : freezes;
  const keys = await unfrozenKeysOfWorkload(snapshot, workload, theirs, deciding);
  if (canUnfreeze === undefined && keys.length > 0 && freezes.has(`workload ${workload}`)) {
    snapshot.containmentUnknown.add(
      `the freeze does not record whether ${workload} is an administrator, who could lift it, so freeze its credentials too`,
    );
    return { keys, isKeyUsable: false, isRoleUnknown: true };
  }
  if (!canUnfreeze) return { keys, isKeyUsable: false };
  if (keys.length > 0) return { keys, isKeyUsable: true };
  const known = await credentialsIn(snapshot.all, theirs);
  if (known.length === 0 || known.some((one) => !isKeyKnown(one, freezes)))
    snapshot.containmentUnknown.add(
      `a key of the administrator ${workload} is not in the log, so freeze and assess the certificate file`,
    );
  return { keys, isKeyUsable: false };
}

function isKeyKnown({ credential, key }: SeenCredential, freezes: Freezes): boolean {
  return key !== undefined || frozenKeysOf([credential], freezes).length > 0;
}
