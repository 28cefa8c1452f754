/** Reports the logs of a cluster that an answer lacks, according to the membership that its own logs record. */

import { type Gap, type Period, unreadGaps } from '../history/verdict.ts';
import { type Membership, recordedMembers } from './cluster-members.ts';
import { intervalOf, withAcceptancesOf } from './completeness.ts';
import type { NamedLog } from './multi-log.ts';
import type { Coverage, FormerLog } from './queries.ts';

/**
 * Returns gaps for members that no running broker lists as its peers: former ones, and the peers of a copy.
 * @param include tells the user how to add a log
 */
export async function gapsOfRecordedPeers(
  logs: readonly NamedLog[],
  answer: Pick<Coverage, 'otherOrigins'>,
  period: Period,
  include?: string,
): Promise<Gap[]> {
  const gaps = gapsOfUnreadMembers(logs, await recordedMembers(logs, period), answer, include);
  return await withAcceptancesOf(logs, gaps, period);
}

export function gapsOfUnreadMembers(
  logs: readonly NamedLog[],
  { since, former }: Pick<Membership, 'since' | 'former'>,
  { otherOrigins = [] }: Pick<Coverage, 'otherOrigins'>,
  include?: string,
): Gap[] {
  const known = new Set([...logs.map(({ origin }) => origin), ...otherOrigins]);
  const missing = [...since.difference(known)];
  const advice = include === undefined ? '' : `: ${include}`;
  const gaps = missing.flatMap((origin) => former.get(origin) ?? []).map((one) => formerGap(one, advice));
  const present = missing.filter((origin) => !former.has(origin));
  if (present.length === 0 || logs[0]?.unread?.length) return gaps;
  const message = `the logs of ${present.join(', ')}, present or former brokers of the cluster, were not read${advice}`;
  return [...gaps, ...unreadGaps([message])];
}

/** Only a log that is recorded as lost can be accepted. Any other may still be read. */
function formerGap({ origin, leftAt, isLost }: FormerLog, advice: string): Gap {
  const log = `the log of ${origin}, a member of the cluster until ${leftAt || 'now'},`;
  if (!isLost) return { cause: 'unread', message: `${log} was not read${advice}` };
  const message = `${log} is recorded as lost: only an answer about a later period can be complete`;
  return { cause: 'unread', message, ...intervalOf(origin, '', leftAt) };
}
