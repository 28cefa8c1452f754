/** `workloads-refused` is raised if slowed tokens fail most requests, and never without a trouble or while most are served. */

import { ROUND_MS } from '../../../../broker/server/status/refused-workloads/failing-requests.ts';
import type { Crowding } from './crowded-scenario.ts';
import { isServed } from './judge-capacity.ts';
import { HEALTHY_MS } from './outages.ts';
import type { Answer, History } from './play.ts';
import type { Scenario, Span } from './scenario.ts';
import type { Verdicts } from './verdicts.ts';

/** Near one half, either verdict is right. */
const MOST = 0.6;
/** The alarm needs this long with failing requests. */
const ALARM_MS = 20_000;
/** By then the queues have filled, the first deadlines have passed, and the alarm has had its time. */
const PAGED_WITHIN_MS = 35_000;

export function judgePaging(scenario: Scenario, history: History, verdicts: Verdicts): void {
  if (scenario.crowding !== undefined) judgeSlowDown(scenario.crowding, history, verdicts);
  const [first] = history.outages;
  if (first === undefined) return;
  verdicts.count('scenarios that paged');
  const served = servedShare(history.answers, { from: first.seenAt - ALARM_MS, until: first.seenAt });
  if (scenario.troubles.length === 0)
    verdicts.broken('not-paged', `at ${first.seenAt} ms, without a trouble`);
  else if (served > MOST)
    verdicts.broken('not-paged', `at ${first.seenAt} ms, with ${percent(served)} served`);
}

function judgeSlowDown(crowding: Crowding, { answers, outages }: History, verdicts: Verdicts): void {
  const due = crowding.from + PAGED_WITHIN_MS;
  const before = servedShare(answers, { from: 0, until: HEALTHY_MS });
  const served = Math.max(
    servedShare(answers, { from: due - ALARM_MS, until: due }),
    servedShare(answers, { from: due, until: crowding.until }),
  );
  // Without a request before the trouble, no caller is usual.
  if (Number.isNaN(before)) return;
  // The load is steady, so these shares also compare what the tokens deliver.
  if (served > (1 - MOST) * before) return;
  verdicts.count('slow-downs that failed most requests');
  for (let at = crowding.until; at >= due; at -= ROUND_MS) {
    const failing = outages.find(({ seenAt }) => seenAt === at)?.failing;
    if (failing === 'overload') continue;
    verdicts.broken(
      'paged',
      `with ${percent(served)} served, the alarm at ${at} ms said ${failing ?? 'nothing'}`,
    );
    return;
  }
}

/** Only the usual callers count: a flood and an impatient workload begin later. */
function servedShare(answers: readonly Answer[], span: Span): number {
  const ended = answers.filter(
    ({ workload, until }) => workload.from === 0 && span.from <= until && until < span.until,
  );
  return ended.filter(isServed).length / ended.length;
}

function percent(share: number): string {
  return `${Math.round(100 * share)}%`;
}
