/** Check 4 for the verdicts of `audit impact` and `incident report`. */

import type { Model } from './model.ts';
import { type CommandResult, hasSucceeded, type Use } from './outcome.ts';

/** @param thefts what the thief got at each broker, just after the report */
export function checkVerdict(
  model: Model,
  { line, answer }: CommandResult,
  freeze: string,
  thefts: Use[],
): void {
  const { restrictions, situation, verdicts } = model;
  if (answer === undefined) return;
  const text = `\`${line}\` says "${answer.containment}"`;
  const theft = thefts.find(hasSucceeded);
  if (answer.verdict === 'contained') {
    if (theft !== undefined)
      verdicts.violation('false-answer', `${text}, but ${theft.host} serves the thief`);
    return;
  }
  if (!situation.isHealthy) return;
  const state = restrictions.stateOf(freeze);
  if (state === 'doubtful') return;
  if (state === 'lifted' && answer.verdict === 'not-contained') return;
  verdicts.violationUnless(
    model.mayHaveGaps && 'incompleteHistory',
    'false-alarm',
    `${text}, but the freeze is ${state}`,
  );
}
