/** Reports the logs of a cluster that an answer lacks, according to the membership that its own logs record. */

import { type Membership, recordedMembers } from './cluster-members.ts';
import { type Gap, type Period, unreadGaps } from './completeness.ts';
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
  return gapsOfUnreadMembers(logs, await recordedMembers(logs, period), answer, include);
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
  const messages = missing
    .flatMap((origin) => former.get(origin) ?? [])
    .map((one) => unreadText(one, advice));
  const present = missing.filter((origin) => !former.has(origin));
  if (present.length > 0 && !logs[0]?.unread?.length) {
    messages.push(
      `the logs of ${present.join(', ')}, present or former brokers of the cluster, were not read${advice}`,
    );
  }
  return unreadGaps(messages);
}

function unreadText({ origin, leftAt, isLost }: FormerLog, advice: string): string {
  const log = `the log of ${origin}, a member of the cluster until ${leftAt || 'now'},`;
  if (isLost) return `${log} is recorded as lost: only an answer about a later period can be complete`;
  return `${log} was not read${advice}`;
}
