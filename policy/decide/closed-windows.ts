/** Explains a denial whose only cause is the time. It reads only the policy, so it cannot reveal whether a key exists. */

import { isUsableClock, type Schedule } from '../rule/windows.ts';
import { overrides } from '../terms/emergency.ts';
import type { EvaluationContext } from '../terms/evaluation-context.ts';
import type { CompiledRule } from './compiled-rule.ts';

const MAX_SCHEDULE_LENGTH = 160;

/** Describes each schedule that alone keeps one of `allows` from serving the request, which all of `denies` match. */
export function closedWindows(
  allows: readonly CompiledRule[],
  denies: readonly CompiledRule[],
  context: EvaluationContext,
): string[] {
  if (context.decisionInputs === undefined) return [];
  const { now, clockDoubtMs } = context.decisionInputs;
  const obstacles = new Set(allows.flatMap((rule) => timedObstacles(rule, denies, context)));
  return [...obstacles].flatMap(({ id, effect, dynamic }) => {
    if (dynamic === undefined) return [];
    if (!isUsableClock(now, clockDoubtMs, context.maxUncertaintyMs)) {
      return `rule ${id}: the broker's clock is too uncertain to check its time window`;
    }
    const times = describeSchedule(dynamic.schedule);
    if (effect === 'deny') return `rule ${id}: it denies this during a time window (${times})`;
    return `rule ${id}: its time window is closed (open ${times})`;
  });
}

/** Returns the rules whose schedules stop `allow`, or none if anything else stops it too. */
function timedObstacles(
  allow: CompiledRule,
  denies: readonly CompiledRule[],
  context: EvaluationContext,
): CompiledRule[] {
  const obstacles = denies.filter((deny) => !overrides(allow, deny));
  if (!obstacles.every(isTemporary)) return [];
  const { dynamic } = allow;
  if (dynamic === undefined) return obstacles;
  if (dynamic.isDryRunActive(context)) return dynamic.inDryRun.matchesWhenOpen(context) ? obstacles : [];
  if (dynamic.isClosed(context)) obstacles.push(allow);
  if (obstacles.length === 0) return [];
  return dynamic.matchesWhenOpen(context) ? obstacles : [];
}

function isTemporary({ dynamic }: CompiledRule): boolean {
  if (dynamic === undefined) return false;
  return dynamic.schedule.windows.length > 0 || dynamic.schedule.notAfter !== undefined;
}

function describeSchedule({ windows, notBefore, notAfter }: Schedule): string {
  const parts: string[] = [];
  if (notBefore !== undefined) parts.push(`from ${new Date(notBefore).toISOString()}`);
  if (notAfter !== undefined) parts.push(`until ${new Date(notAfter).toISOString()}`);
  if (windows.length > 0) parts.push(windows.map(({ text }) => text).join(' or '));
  const text = parts.join(', ');
  return text.length <= MAX_SCHEDULE_LENGTH ? text : `${text.slice(0, MAX_SCHEDULE_LENGTH)}…`;
}
