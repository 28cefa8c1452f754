/** Crowded tokens give callers most of the capacity that remains, and a quiet workload all that it needs. */

import { type Crowding, workMs } from './crowded-scenario.ts';
import type { Answer, History } from './play.ts';
import type { Scenario, Span } from './scenario.ts';
import type { Verdicts } from './verdicts.ts';

const MIN_SETTLING_MS = 10_000;
const SETTLING_CALLS = 25;
const MIN_USEFUL = 0.8;
export const MAX_QUIET_LOSS = 0.01;

export function judgeCapacity(scenario: Scenario, history: History, verdicts: Verdicts): void {
  const { crowding } = scenario;
  if (crowding === undefined) return;
  const longestMs = crowding.costly?.callMs ?? crowding.callMs;
  const from = crowding.from + Math.max(MIN_SETTLING_MS, SETTLING_CALLS * longestMs);
  const span = { from, until: crowding.until };
  judgeUse(scenario, crowding, span, history, verdicts);
  judgeShares(scenario, crowding, span, history, verdicts);
}

export function isServed({ workload, from, until, outcome }: Answer): boolean {
  return outcome === 'right' && until <= from + workload.deadlineMs;
}

function judgeUse(
  { tokens }: Scenario,
  crowding: Crowding,
  span: Span,
  { answers }: History,
  verdicts: Verdicts,
): void {
  const sum = (all: readonly Answer[]) => all.reduce((ms, one) => ms + workMs(one.workload, crowding), 0);
  const isWithin = (at: number) => span.from <= at && at < span.until;
  const capacityMs = tokens.length * crowding.width * (span.until - span.from);
  const possibleMs = Math.min(capacityMs, sum(answers.filter(({ from }) => isWithin(from))));
  const useful = sum(answers.filter((one) => isWithin(one.until) && isServed(one))) / possibleMs;
  verdicts.count('crowded scenarios');
  verdicts.count('percent of their capacity that callers got, summed', Math.round(100 * useful));
  if (useful < MIN_USEFUL) verdicts.broken('capacity', `callers got ${Math.round(100 * useful)}%`);
}

function judgeShares(
  { tokens, workloads }: Scenario,
  crowding: Crowding,
  span: Span,
  { answers }: History,
  verdicts: Verdicts,
): void {
  const shareMs = (1000 * tokens.length * crowding.width) / workloads.length;
  for (const workload of workloads.filter((one) => one.rate * workMs(one, crowding) < shareMs / 2)) {
    const sent = answers.filter((one) => one.workload === workload && one.from >= span.from);
    const lost = sent.filter((one) => !isServed(one));
    verdicts.count('requests of quiet workloads', sent.length);
    verdicts.count('lost requests of quiet workloads', lost.length);
    if (lost.length <= Math.ceil(MAX_QUIET_LOSS * sent.length)) continue;
    const { outcome, from } = lost[0]!;
    verdicts.broken(
      'fair',
      `${workload.name} lost ${lost.length} of ${sent.length}, first with ${outcome} at ${from} ms`,
    );
  }
}
