/** Checks the zones and windows of rules, limits and rotations. */

import type { Limit } from '../decision.ts';
import {
  dayOfInstant,
  isFixedOffset,
  offsetMs,
  opensAgain,
  opensBetween,
  type Window,
} from '../rule/windows.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource } from '../source/source-issue.ts';
import type { LoadedKeyTerms } from './load-keys.ts';
import type { LoadedRule } from './load-rule.ts';

/** Stands in for the present if the caller supplies no time, and for checks that must not depend on it. */
const DEFAULT_START: number = Date.UTC(2026, 0, 1);

interface TimedParts {
  readonly rules: readonly LoadedRule[];
  readonly limits: ReadonlyMap<string, Limit>;
  readonly keys: readonly LoadedKeyTerms[];
}

export function checkTimes(
  { rules, limits, keys }: TimedParts,
  now: number | undefined,
  report: Report,
): void {
  for (const rule of rules) {
    checkRuleZones(rule, report);
    checkRuleWindows(rule, now, report);
  }
  for (const [name, { calendar }] of limits) {
    checkZone(calendar?.zone, `limit:${name}`, ['limits', name], report);
  }
  for (const [i, terms] of keys.entries()) checkRotationWindows(terms, i, now ?? DEFAULT_START, report);
}

function checkRuleZones({ id, index, dynamic }: LoadedRule, report: Report): void {
  if (dynamic === undefined) return;
  for (const [i, { zone }] of dynamic.schedule.windows.entries()) {
    checkZone(zone, id, ['rules', index, 'windows', i], report);
  }
  for (const [i, { name, calendar }] of dynamic.limits.entries()) {
    if (name === undefined) checkZone(calendar?.zone, id, ['rules', index, 'limits', i], report);
  }
}

function checkZone(zone: string | undefined, owner: string, path: YamlPath, report: Report): void {
  if (zone === undefined || !isFixedOffset(zone)) return;
  const hours = offsetMs(zone, DEFAULT_START) / 3_600_000;
  const where = hours === 0 ? 'UTC' : `${Math.abs(hours)}h ${hours < 0 ? 'behind' : 'ahead of'} UTC`;
  report.refuseIfNew(
    ['fixed-offset', owner, zone],
    [...path, 'zone'],
    `the zone ${quoteSource(zone)} is ${where} all year, with no summer time: set \`zone\` to a place, such as America/New_York, or to UTC`,
  );
}

/** A change freeze that has passed is no mistake, so only a deny rule's window that opens at no time at all is refused. */
function checkRuleWindows(rule: LoadedRule, now: number | undefined, report: Report): void {
  if (rule.dynamic === undefined) return;
  const { windows, notBefore, notAfter } = rule.dynamic.schedule;
  const path = ['rules', rule.index];
  const hasExpired = now !== undefined && notAfter !== undefined && notAfter <= now;
  if (hasExpired) report.warn([...path, 'not-after'], `the rule \`${rule.id}\` has expired`);
  const present = Math.max(now ?? DEFAULT_START, notBefore ?? 0);
  const until = notAfter === undefined ? Number.POSITIVE_INFINITY : dayOfInstant(notAfter) + 1;
  for (const [i, window] of windows.entries()) {
    if (opensBetween(window, dayOfInstant(present) - 1, until)) continue;
    const at = [...path, 'windows', i];
    const text = quoteSource(window.text);
    if (rule.effect === 'deny' && !opensBetween(window, firstDay(window, notBefore, notAfter), until)) {
      report.refuseIfNew(
        ['window-never-opens', rule.id, window.text],
        at,
        `the window ${text} never opens, so the rule \`${rule.id}\` denies nothing in it: correct its \`days\`, \`dates\` or \`except\`, or the rule's \`not-before\` or \`not-after\``,
      );
    } else if (!hasExpired) report.warn(at, `the window ${text} never opens from now on`);
  }
}

/** Returns the first day on which the author can have meant the window to open. */
function firstDay({ dates }: Window, notBefore: number | undefined, notAfter: number | undefined): number {
  if (notBefore !== undefined) return dayOfInstant(notBefore) - 1;
  const isDated = notAfter !== undefined || dates?.some(({ monthDay }) => monthDay === undefined) === true;
  return isDated ? 0 : dayOfInstant(DEFAULT_START);
}

function checkRotationWindows(
  { id, windows }: LoadedKeyTerms,
  index: number,
  now: number,
  report: Report,
): void {
  const path = ['keys', index, 'rotation', 'windows'];
  for (const [i, { zone }] of windows.entries()) checkZone(zone, id, [...path, i], report);
  const closed = [...windows.entries()].filter(([, window]) => !opensAgain(window, now));
  for (const [i, window] of closed) {
    const fact = `the rotation window ${quoteSource(window.text)} of \`${id}\` never opens again`;
    const hasPassed = opensBetween(window, firstDay(window, undefined, undefined), Number.POSITIVE_INFINITY);
    // A window that has passed stops no rotation while another one will open.
    if (hasPassed && closed.length < windows.length) {
      report.warn([...path, i], fact);
      continue;
    }
    report.refuseIfNew(
      ['rotation-window-closed', id, window.text],
      [...path, i],
      `${fact}, so no key rotates in it: add future \`dates\` that fall on its \`days\` and outside \`except\`, or remove the window`,
    );
  }
}
