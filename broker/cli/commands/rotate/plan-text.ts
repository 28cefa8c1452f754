/** Formats bulk rotation plans and their forecasts as text. */

import type { Omission } from '../../../evidence/shared/omissions.ts';
import type { PlannedKeys__Output } from '../../../proto/gen/lastmile/v1/PlannedKeys.ts';
import type { RotationForecast__Output } from '../../../proto/gen/lastmile/v1/RotationForecast.ts';
import type { RotationPlan__Output } from '../../../proto/gen/lastmile/v1/RotationPlan.ts';
import { fields, printable } from '../../shared/output.ts';

const MAX_LISTED = 8;
const HEADINGS: Readonly<Record<string, string>> = {
  'by-itself': 'automatic',
  waits: 'waiting',
  'needs-person': 'needs manual action',
  'left-out': 'excluded',
  'under-way': 'in progress',
  'not-replaced': 'not rotated',
};

interface DisplayOptions {
  /** List every key instead of truncating long lists. */
  readonly all?: boolean;
  /** JSON lists every key. */
  readonly json?: boolean;
  /** RFC 3339. */
  readonly deadline?: string;
}

export function forecastText(forecast: RotationForecast__Output | null, shown: DisplayOptions): string {
  if (forecast === null) return '';
  const { order, groups, makingMillis, unmeasured, endsAt, outages } = forecast;
  if (order.length === 0) return `no key is selected\n${groupsText(groups, shown)}`;
  const measured = `${timeText(makingMillis)}, one key at a time, based on past measurements`;
  const isLate = shown.deadline !== undefined && endsAt > shown.deadline;
  const summary = fields([
    ['selected', keysText(order.length)],
    ['order', names(order, shown)],
    [
      'key generation',
      unmeasured === order.length
        ? 'unknown: the audit log has no timings for keys of this type'
        : `${measured}${unmeasured === 0 ? '' : `; plus ${keysText(unmeasured)} of a type with no timings`}`,
    ],
    [
      'token outage',
      outages.map(
        ({ token, capacityLeftPercent, stranded }) =>
          `without ${token}, ${capacityLeftPercent} % of capacity remains and ${stranded === 0 ? 'all keys stay available' : `${keysText(stranded)} would be unavailable`}`,
      ),
    ],
    ['estimated end', `${endsAt} if no step has to wait${isLate ? ': AFTER THE DEADLINE' : ''}`],
  ]);
  return `${summary}${groupsText(groups, shown)}`;
}

export function planLine({ id, keys, replaced, open, paused, late }: RotationPlan__Output): string {
  const state =
    open > 0 ? (paused ? 'is paused' : 'is in progress') : replaced === keys ? 'is finished' : 'has ended';
  return `plan ${id} ${state}: ${replaced} of ${keysText(keys)} rotated${late ? '; it MISSES ITS DEADLINE' : ''}`;
}

export function planText(plan: RotationPlan__Output, shown: DisplayOptions): string {
  const summary = fields([
    ['selectors', plan.selectors.join(' ')],
    ['started', `${plan.startedAt} by ${plan.by}: ${plan.reason}`],
    ['deadline', plan.deadline],
    ['estimated end', plan.endsAt && `${plan.endsAt} if no step has to wait`],
  ]);
  return `${planLine(plan)}\n${summary}${groupsText(plan.groups, shown)}`;
}

function groupsText(groups: readonly PlannedKeys__Output[], shown: DisplayOptions): string {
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

function names(versions: readonly string[], { all }: DisplayOptions): string {
  if (all === true || versions.length <= MAX_LISTED) return versions.join(' ');
  return `${versions.slice(0, MAX_LISTED).join(' ')} and ${versions.length - MAX_LISTED} more`;
}

export function forecastOmissions(
  forecast: RotationForecast__Output | null,
  shown: DisplayOptions,
  advice: string,
): Omission[] {
  if (forecast === null) return [];
  return cutsIn([forecast.order, ...forecast.groups.map(({ versions }) => versions)], shown, advice);
}

export function planOmissions(plans: readonly RotationPlan__Output[], shown: DisplayOptions): Omission[] {
  const lists = plans.flatMap(({ groups }) => groups.map(({ versions }) => versions));
  return cutsIn(lists, shown, '--all lists them');
}

function cutsIn(lists: readonly string[][], { all, json }: DisplayOptions, advice: string): Omission[] {
  if (all || json) return [];
  if (lists.every(({ length }) => length <= MAX_LISTED)) return [];
  return [{ what: `keys after the first ${MAX_LISTED} of a list`, advice }];
}

function keysText(count: number): string {
  return count === 1 ? '1 key' : `${count} keys`;
}

function timeText(ms: number): string {
  return ms < 120_000 ? `${Math.ceil(ms / 1000)} s` : `${Math.ceil(ms / 60_000)} min`;
}
