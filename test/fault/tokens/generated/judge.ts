/**
 * Judges a history by the scenario's troubles and the answers, without the broker's estimates or counters.
 *
 * - `served`: No request fails or is late that a token could answer in half its time, if the load fits 70% of the
 *   sessions or the workload stays within its share.
 * - `capacity`: In a crowded scenario, callers get 80% of the remaining capacity, after ten seconds or 25 calls'
 *   time. This rule and the next replace `served` there.
 * - `fair`: From then on, a workload that needs under half of its share loses at most one request in each hundred or
 *   part of a hundred.
 * - `paged`: If a crowded scenario loses 60% of the requests that it served before, `workloads-refused` reports
 *   overload from 35 seconds into the trouble until its end.
 * - `not-paged`: That alarm never begins without a trouble, or after 20 seconds in which the steady workloads got
 *   over 60% of their requests served.
 * - `right`: Every released result is right under an undamaged copy of the key.
 * - `not-slow`, `not-quarantined`: No token or key is blamed without such a trouble.
 * - `reconciled`: Reconciliation finds exactly the planted uses: broker bypasses, and calls through a worker without
 *   an audit entry.
 */

import { judgeCapacity } from './judge-capacity.ts';
import { judgeFailures } from './judge-failures.ts';
import { judgeFindings } from './judge-findings.ts';
import { judgePaging } from './judge-paging.ts';
import { judgeResults } from './judge-results.ts';
import { judgeTokens } from './judge-tokens.ts';
import type { History } from './play.ts';
import type { Scenario } from './scenario.ts';
import { Verdicts } from './verdicts.ts';

export function judge(scenario: Scenario, history: History): Verdicts {
  const verdicts = new Verdicts();
  if (scenario.crowding === undefined) judgeFailures(scenario, history, verdicts);
  else judgeCapacity(scenario, history, verdicts);
  judgePaging(scenario, history, verdicts);
  judgeResults(scenario, history, verdicts);
  judgeTokens(scenario, history, verdicts);
  judgeFindings(history, verdicts);
  return verdicts;
}
