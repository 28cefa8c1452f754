/** Formats bulk rotation plans and their forecasts as text. */

import type { PlannedKeys__Output } from '../../proto/gen/lastmile/v1/PlannedKeys.ts';
import type { RotationForecast__Output } from '../../proto/gen/lastmile/v1/RotationForecast.ts';
import type { RotationPlan__Output } from '../../proto/gen/lastmile/v1/RotationPlan.ts';
import { fields, printable } from '../shared/output.ts';

const NAMED = 8;
const HEADINGS: Readonly<Record<string, string>> = {
  'by-itself': 'by itself',
  waits: 'waits for',
  'needs-person': 'needs a person',
  'left-out': 'left out',
  'under-way': 'under way',
  'not-replaced': 'not replaced',
};

interface Shown {
  /** List every key instead of truncating long lists. */
  readonly all?: boolean;
  /** RFC 3339. */
  readonly deadline?: string;
}

export function forecastText(
  { order, groups, makingMillis, unmeasured, endsAt, outages }: RotationForecast__Output,
  shown: Shown,
): string {
  if (order.length === 0) return `no key is selected\n${groupsText(groups, shown)}`;
  const measured = `${timeText(makingMillis)}, one key at a time, as measured there`;
  const isLate = shown.deadline !== undefined && endsAt > shown.deadline;
  const summary = fields([
    ['selected', keysText(order.length)],
    ['order', names(order, shown)],
    [
      'at the tokens',
      unmeasured === order.length
        ? 'not known: the log has the making of no such key yet'
        : `${measured}${unmeasured === 0 ? '' : `; and ${keysText(unmeasured)} of a kind that was never measured`}`,
    ],
    [
      'a token out',
      outages.map(
        ({ token, capacityLeftPercent, stranded }) =>
          `without ${token}, ${capacityLeftPercent} % of the capacity is left and ${stranded === 0 ? 'every key serves' : `${keysText(stranded)} cannot serve`}`,
      ),
    ],
    ['replaced by', `${endsAt} if nobody is waited for${isLate ? ': AFTER THE DEADLINE' : ''}`],
  ]);
  return `${summary}${groupsText(groups, shown)}`;
}

export function planLine({ id, keys, replaced, open, paused, late }: RotationPlan__Output): string {
  const state =
    open > 0 ? (paused ? 'is paused' : 'is under way') : replaced === keys ? 'is finished' : 'has ended';
  return `plan ${id} ${state}: ${replaced} of ${keysText(keys)} replaced${late ? '; it MISSES ITS DEADLINE' : ''}`;
}

export function planText(plan: RotationPlan__Output, shown: Shown): string {
  const summary = fields([
    ['selectors', plan.selectors.join(' ')],
    ['begun', `${plan.startedAt} by ${plan.by}: ${plan.reason}`],
    ['deadline', plan.deadline],
    ['replaced by', plan.endsAt && `${plan.endsAt} if nobody is waited for`],
  ]);
  return `${planLine(plan)}\n${summary}${groupsText(plan.groups, shown)}`;
}

function groupsText(groups: readonly PlannedKeys__Output[], shown: Shown): string {
  const lines = [...Map.groupBy(groups, ({ state }) => state)].flatMap(([state, same]) => [
    '',
    `${HEADINGS[state] ?? state} (${same.flatMap(({ versions }) => versions).length})`,
    ...same.flatMap(({ why, versions }) => [
      ...(why === '' ? [] : [`  ${why}`]),
      `    ${names(versions, shown)}`,
    ]),
  ]);
  return lines.map((line) => `${printable(line)}\n`).join('');
}

function names(versions: readonly string[], { all }: Shown): string {
  if (all === true || versions.length <= NAMED) return versions.join(' ');
  return `${versions.slice(0, NAMED).join(' ')} and ${versions.length - NAMED} more (--all)`;
}

function keysText(count: number): string {
  return count === 1 ? '1 key' : `${count} keys`;
}

function timeText(ms: number): string {
  return ms < 120_000 ? `${Math.ceil(ms / 1000)} s` : `${Math.ceil(ms / 60_000)} min`;
}
