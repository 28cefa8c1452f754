/** Reads which names each past policy linked, and says for which times that is not known. */

import { type Gap, unreadGap } from '../../../../../audit/history/verdict.ts';
import type { NamedLog } from '../../../../../audit/query/multi-log.ts';
import { firstEntries, type LogQueries, type Period } from '../../../../../audit/query/queries.ts';
import { LastmileError } from '../../../../../client/transport/errors.ts';
import type { OpenHistory } from '../../../../../evidence/query/open-log.ts';
import { PastPolicies } from '../../../../../evidence/reports/access-history/past-policies.ts';
import { AccessTimeline } from '../../../../../evidence/reports/access-history/timeline.ts';
import { storedPolicy } from '../../../../../evidence/reports/stored-policy.ts';
import { causeOf } from '../../../../../proto/causes.ts';
import { adviseOn } from '../../../../shared/failure.ts';
import { joined, type LinkSpan } from './name-history.ts';

type Brokers = OpenHistory['brokers'];

const SCOPED_ADVICE =
  '--person reads the policy to link names; within your scope, query each name with --workload or --approver';
const COPY_GAP =
  'a copy of the log has no policies, so only the given name was searched: query a broker, and add the copy with --also';

/** Asks first, so that a role which may not read the policy is denied once, and learns no link. */
export async function requirePolicyAccess([first]: Brokers): Promise<void> {
  try {
    await first?.client.audit('GetAccess', {});
  } catch (error) {
    const isScoped = error instanceof LastmileError && causeOf(error) === 'role-scoped';
    throw isScoped ? adviseOn(error, SCOPED_ADVICE) : error;
  }
}

/** Reads every policy, because a name that only an old policy has may still be in use. */
export async function linkSpans(logs: readonly NamedLog[], brokers: Brokers): Promise<LinkSpan[]> {
  const active = brokers.length === 0 ? [] : (await AccessTimeline.read(logs)).policiesIn();
  const policies = new PastPolicies((hash) => storedPolicy(brokers, hash));
  const read = new Map<string, LinkSpan['people']>([['', undefined]]);
  const starts: { since: string | undefined; people: LinkSpan['people'] }[] = [
    { since: undefined, people: undefined },
  ];
  for (const { policy, since } of active) {
    if (!read.has(policy)) read.set(policy, await policies.people(policy));
    // After the clock was set back, a policy keeps its place in the order.
    const previous = starts.at(-1)?.since ?? '';
    starts.push({ since: [previous, since].sort().at(-1), people: read.get(policy) });
  }
  const spans = starts.map((start, i) => ({ ...start, until: starts[i + 1]?.since }));
  return spans.filter(({ since, until }) => since === undefined || since !== until);
}

/** Returns a gap for each time in `period` in which callers made requests under a policy that was not read. */
export async function unknownLinks(
  log: LogQueries,
  spans: readonly LinkSpan[],
  period: Period,
  brokers: Brokers,
): Promise<Gap[]> {
  if (brokers.length === 0) return [unreadGap(COPY_GAP)];
  const gaps: Gap[] = [];
  for (const unknown of joined(spans.filter(({ people }) => people === undefined))) {
    if (!overlap(unknown, period)) continue;
    const requests = { ...unknown, allOf: [{ ...period }], not: { workload: 'lastmile' } };
    if ((await firstEntries(log, requests, { limit: 1 })).entries.length === 0) continue;
    const later = unknown.until === undefined ? '' : `; --since ${unknown.until} avoids that time`;
    gaps.push(
      unreadGap(`the policy ${periodText(unknown)} could not be read, so it may link further names${later}`),
    );
  }
  return gaps;
}

export function overlap(one: Period, other: Period): boolean {
  return startsBeforeEnd(one, other) && startsBeforeEnd(other, one);
}

function startsBeforeEnd({ since }: Period, { until }: Period): boolean {
  return since === undefined || until === undefined || Date.parse(since) < Date.parse(until);
}

export function periodText({ since, until }: Period): string {
  if (since && until) return `from ${since} to ${until}`;
  if (since) return `since ${since}`;
  return until ? `before ${until}` : 'at any time';
}
