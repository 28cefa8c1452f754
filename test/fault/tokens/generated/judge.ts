/** Judges a history by the scenario's troubles and the answers, without the broker's estimates or counters. */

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
