/** Says which rate limits and budgets refuse requests now, for one key or for all. */

import type { UsedUpLimit } from '../../../policy/review/limit-stops.ts';
import { partsOfSubject } from '../../../policy/rule/counter-subject.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import type { BudgetCounter__Output } from '../../proto/gen/lastmile/v1/BudgetCounter.ts';
import { code } from '../document/builders.ts';
import type { Inline } from '../document/document.ts';
import { formatCount, formatTime } from '../document/format.ts';
import { keyLink, workloadLink } from '../document/links.ts';
import { budgetState } from '../shared/budget-state.ts';
import { isDenial } from '../shared/denied-request.ts';

export interface UsedUpLimits {
  /** Those that reset come first. */
  readonly limits: readonly UsedUpLimit[];
  /** Why further limits may be used up, as a clause. Empty if the list is complete. */
  readonly unknown: string;
}

const MAX_COUNTERS = 1000;

/** Makes one call, however many rules there are. @param key empty for every key */
export async function usedUpLimits(client: Pick<ControlClient, 'admin'>, key = ''): Promise<UsedUpLimits> {
  try {
    const list = await client.admin('ListBudgets', { key, usedUp: true, limit: MAX_COUNTERS });
    if (!list.usedUp) return { limits: [], unknown: 'the broker does not report them' };
    return { limits: list.counters.map(limitOf), unknown: whyIncomplete(list) };
  } catch (error) {
    if (isDenial(error)) return { limits: [], unknown: 'your role may not call Admin.ListBudgets' };
    if (!(error instanceof LastmileError)) throw error;
    return { limits: [], unknown: `the broker could not list them (${error.reason})` };
  }
}

/** Returns, for example, `api (2 per 1d) is used up for spiffe://example.org/api until 2027-01-10 08:00 UTC`. */
export function usedUpText(one: UsedUpLimit): Inline {
  const { limit, resetsAt, state } = one;
  const until = resetsAt === '' ? ', and does not reset' : ` until ${formatTime(resetsAt, 'second')}`;
  const [what = '', why] = state.split(': ');
  return [code(limit), ` (${rateText(one)}) is ${what} for `, whom(one), until, why ? `: ${why}` : ''];
}

function limitOf(counter: BudgetCounter__Output): UsedUpLimit {
  const { limit, subject, by, unit, per, max, resetsAt } = counter;
  return { limit, subject, by, unit, per, max, resetsAt, state: budgetState(counter) };
}

function whyIncomplete(list: { isStale: boolean; scoped: boolean; omitted: number }): string {
  if (list.omitted > 0) return `${formatCount(list.omitted)} more are not listed`;
  if (list.isStale) return "the cluster's database is unreachable";
  return list.scoped ? "your role sees only its tenant's limits" : '';
}

function rateText({ max, unit, per }: UsedUpLimit): string {
  const amount = formatCount(max) + (unit === 'bytes' ? ' bytes' : '');
  return per === 'life' ? `${amount} in total` : `${amount} per ${per}`;
}

function whom(one: UsedUpLimit): Inline {
  if (one.subject === '') return 'everybody under it';
  const { workload, key } = partsOfSubject(one, one.subject);
  if (key === '') return workloadLink(one.subject);
  return workload === '' ? keyLink(key) : [workloadLink(workload), ' with ', keyLink(key)];
}
