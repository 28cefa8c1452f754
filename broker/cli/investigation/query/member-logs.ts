/** Finds the cluster members, including former ones, whose entries a command's logs lack. */

import type { Gap, Period } from '../../../audit/history/verdict.ts';
import { type Membership, recordedMembers, wasMemberSince } from '../../../audit/query/cluster-members.ts';
import { WITH_ALSO, withAcceptances, withAcceptancesOf } from '../../../audit/query/completeness.ts';
import type { NamedLog } from '../../../audit/query/multi-log.ts';
import { type Coverage, firstEntries } from '../../../audit/query/queries.ts';
import { gapsOfUnreadMembers } from '../../../audit/query/recorded-peers.ts';
import { gapsOfCopy } from '../../../audit/query/whole-copy.ts';
import { isDenial } from '../../shared/denied-request.ts';

interface MemberLog extends NamedLog {
  /** Set for a copy. */
  readonly directory?: string | undefined;
}

type Answer = Pick<Coverage, 'otherOrigins' | 'formerMembers' | 'start'>;
type Members = Pick<Membership, 'since' | 'former'>;

/** Leaves out `otherOrigins`, which `gapsOfPeers` reports. `include` tells the user how to add a log in `DIR`. */
export async function gapsOfMembers(
  logs: readonly MemberLog[],
  answer: Answer,
  period: Period,
  include: string = WITH_ALSO,
): Promise<Gap[]> {
  const members = await membersIn(logs, answer, period);
  return await gapsAmong(logs, members, answer, period, include);
}

/**
 * Like `gapsOfMembers`, for an answer that found something. Such an answer may be about some present members only, but
 * never silently lacks a former one. Makes no further query unless a copy is among several logs.
 */
export async function gapsOfFormerMembers(
  logs: readonly MemberLog[],
  answer: Answer,
  period: Period,
  include: string = WITH_ALSO,
): Promise<Gap[]> {
  const hasCopies = logs.length > 1 && logs.some(({ directory }) => directory !== undefined);
  const { since, former } = hasCopies ? await membersIn(logs, answer, period) : reportedIn(answer, period);
  const members = { since: since.intersection(former), former };
  return await gapsAmong(logs, members, answer, period, include);
}

async function gapsAmong(
  logs: readonly MemberLog[],
  members: Members,
  answer: Answer,
  period: Period,
  include: string,
): Promise<Gap[]> {
  const found = [
    ...gapsOfUnreadMembers(logs, members, answer, include),
    ...(await outdatedCopies(logs, members, period)),
  ];
  const gaps = withAcceptances(found, answer.start?.acceptedGaps ?? [], period);
  return await withAcceptancesOf(logs, gaps, period).catch((error: unknown) =>
    isDenial(error) ? gaps : Promise.reject(error),
  );
}

/** A role may be able to count or replay entries, but not to query them. */
function membersIn(logs: readonly MemberLog[], answer: Answer, period: Period): Promise<Members> {
  return recordedMembers(logs, period).catch((error: unknown) =>
    isDenial(error) ? reportedIn(answer, period) : Promise.reject(error),
  );
}

function reportedIn({ formerMembers = [] }: Answer, period: Period): Members {
  const since = formerMembers.filter((member) => wasMemberSince(member, period));
  return {
    since: new Set(since.map(({ origin }) => origin)),
    former: new Map(formerMembers.map((member) => [member.origin, member])),
  };
}

/** A copy stands for a member only if it is complete, or reaches the end of the period. */
async function outdatedCopies(logs: readonly MemberLog[], members: Members, period: Period): Promise<Gap[]> {
  const gaps: Gap[] = [];
  for (const copy of logs) {
    if (copy.directory === undefined || !members.since.has(copy.origin)) continue;
    const last = (await firstEntries(copy.log, {}, { limit: 1 })).entries[0]?.entry;
    if (last && period.until && last.time >= period.until) continue;
    gaps.push(...(await gapsOfCopy(copy, last, members.former.get(copy.origin))));
  }
  return gaps;
}
