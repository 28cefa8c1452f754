/** Prepares `audit query --person`: finds the person's names, and counts what is doubtful or left out under them. */

import { type Gap, unreadGap } from '../../../../../audit/history/verdict.ts';
import { claimDimension } from '../../../../../audit/query/dimensions.ts';
import { type Filter, narrowed } from '../../../../../audit/query/filter.ts';
import type { NamedLog } from '../../../../../audit/query/multi-log.ts';
import type { LeafRange, LogQueries } from '../../../../../audit/query/queries.ts';
import { firstRequests } from '../../../../../audit/query/request-listing.ts';
import { lastmile, lastmileLine, withOptions } from '../../../../../base/command-hint.ts';
import type { OpenHistory } from '../../../../../evidence/query/open-log.ts';
import type { Omission } from '../../../../../evidence/shared/omissions.ts';
import { linkSpans, overlap, requirePolicyAccess, unknownLinks } from './link-spans.ts';
import { type LinkedName, NameHistory, type PersonHistory } from './name-history.ts';
import { PersonFilter } from './person-filter.ts';

export interface PersonSearch {
  readonly person: PersonHistory;
  readonly entries: PersonFilter;
  /** The names that only `alsoRequestsAs` or `alsoActsAs` links, and that add entries to the answer. */
  readonly indirect: readonly LinkedName[];
  readonly omissions: readonly Omission[];
  readonly gaps: readonly Gap[];
}

type Count = (condition: Filter) => Promise<Pick<Omission, 'count'> | undefined>;

/** The issuer under which an entry lists who requested its caller's certificate. */
const ORIGIN = '@origin';
const UNRECORDED_REPEATS: Omission = {
  what: 'any repeated refusals of their runs and of requests on their behalf',
  advice: 'repeats record only the calling workload',
};

/** @param filter the query's other conditions @throws LastmileError if the caller may not read the policy */
export async function searchPerson(
  { history, brokers }: OpenHistory,
  asked: string,
  filter: Filter,
  range: LeafRange,
): Promise<PersonSearch> {
  await requirePolicyAccess(brokers);
  const period = { since: filter.since, until: filter.until };
  async function read(log: LogQueries, logs: readonly NamedLog[]): Promise<PersonSearch> {
    const spans = await linkSpans(logs, brokers);
    const person = new NameHistory(spans).find(asked);
    const entries = await PersonFilter.read(log, person.names, period);
    const count: Count = async (condition) => {
      const request = { ...range, limit: 1, withTotal: true };
      const { total, isTotalExact } = await firstRequests(log, narrowed(filter, condition), request);
      if (total === 0) return undefined;
      return isTotalExact ? { count: total } : {};
    };
    const linked = person.names.filter(({ periods }) => periods.some((one) => overlap(one, period)));
    const indirect: LinkedName[] = [];
    for (const one of linked.filter(({ link }) => link === 'alsoRequestsAs' || link === 'alsoActsAs')) {
      if (await count(entries.onlyThrough(one))) indirect.push(one);
    }
    const omissions = await leftOut(person, entries, count);
    // Any earlier policy may have a name that was not found.
    const gaps = await unknownLinks(log, spans, isGuessed(person) ? {} : period, brokers);
    return { person, entries, indirect, omissions, gaps };
  }
  // The query itself reports the gaps of its period.
  const { found, gaps } = await history.ask(read, ({ person }) => ({
    about: isGuessed(person) ? 'all-entries' : 'selected-brokers',
  }));
  if (!isGuessed(found.person) || gaps.length === 0 || found.gaps.length > 0) return found;
  const message = `no policy that was read has a person named ${asked}, but part of the history is missing`;
  return { ...found, gaps: [unreadGap(message)] };
}

/** True for a name that is searched as an approver's id, although no policy has it. */
export function isGuessed({ isApprover, names }: PersonHistory): boolean {
  return !isApprover && names.some(({ link }) => link === 'approver');
}

async function leftOut(person: PersonHistory, entries: PersonFilter, count: Count): Promise<Omission[]> {
  const omissions: Omission[] = [];
  for (const one of person.names.filter((name) => !isAlwaysTheirs(name))) {
    const found = await count(entries.leftOut(one));
    if (found === undefined) continue;
    omissions.push({ what: `other entries of ${one.name}`, ...found, advice: whyLeftOut(one, person) });
  }
  const ids = person.names.filter(({ link }) => link === 'own-id').map(({ name }) => name);
  const underOrigin = narrowed({ [claimDimension(ORIGIN, 'sub')]: ids }, { not: entries.all });
  const derived = ids.length > 0 && (await count(underOrigin));
  if (derived) {
    const command = claimQuery(ORIGIN, 'sub', ids);
    const what = 'entries of other IDs, whose certificates this person requested';
    omissions.push({ what, ...derived, advice: `${command} lists them` });
  }
  const workload = person.names.filter(({ account }) => account === undefined).map(({ name }) => name);
  const refusedElsewhere = {
    decision: 'deny',
    kind: ['key-use', 'attestation'],
    allOf: [entries.all],
    not: { workload },
  };
  if (await count(refusedElsewhere)) omissions.push(UNRECORDED_REPEATS);
  return omissions;
}

export function isAlwaysTheirs({ periods }: LinkedName): boolean {
  return periods.some(({ since, until }) => since === undefined && until === undefined);
}

function whyLeftOut({ name, account, otherHolders }: LinkedName, person: PersonHistory): string {
  const why =
    otherHolders.length === 0
      ? `the policy did not list that name for ${person.name} at their time`
      : `the policy also gave that name to ${otherHolders.join(', ')}`;
  const command = account
    ? claimQuery(account.issuer, account.claim, [account.value])
    : lastmile`audit query --workload ${name}`;
  return `${why}, and ${command} lists them`;
}

function claimQuery(issuer: string, name: string, values: readonly string[]): string {
  const claim = values.map((value) => `${name}=${value}`);
  return `\`${withOptions(lastmileLine`audit query`, { issuer, claim })}\``;
}
