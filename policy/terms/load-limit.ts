/** Loads the definition of one limit, which is inline in a rule or has a name in the `limits` section. */

import { isCalendarUnit } from '../counting/calendar-period.ts';
import type { Limit, LimitCalendar } from '../decision.ts';
import { formatDuration, parseDuration } from '../names/duration.ts';
import { isTimeZone } from '../rule/windows.ts';
import type { PolicyDocument } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource } from '../source/source-issue.ts';

type LimitDocument = PolicyDocument['limits'][string];

const MAX_LIMIT_MS = 366 * 86_400_000;
/** `per: day` is valid, so authors also try these. */
const PERIOD_SPELLINGS = new Map(
  Object.entries({
    second: '1s',
    minute: '1m',
    hour: '1h',
    hourly: '1h',
    daily: 'day',
    weekly: 'week',
    monthly: 'month',
    quarterly: 'quarter',
    yearly: 'year',
  }),
);

export function loadNamedLimits(section: PolicyDocument['limits'], report: Report): Map<string, Limit> {
  const limits = new Map<string, Limit>();
  for (const [name, written] of Object.entries(section)) {
    // A rule's id has no colon, so a rule and a limit with the same name have different counters.
    limits.set(name, { ...loadLimit(written, `limit:${name}`, ['limits', name], report), name });
  }
  return limits;
}

/** @param owner the first part of the counter's id */
export function loadLimit(written: LimitDocument, owner: string, at: YamlPath, report: Report): Limit {
  const { max, per, zone: _zone, by, unit, window, burst, epoch = 1, ...rest } = written;
  rest satisfies Record<string, never>;
  const calendar = loadCalendar(written, at, report);
  const perMs = per === 'life' || calendar !== undefined ? undefined : loadLength(per, at, report);
  if (burst !== undefined && (window === 'fixed' || perMs === undefined)) {
    report.refuseAtKey([...at, 'burst'], '`burst` is for smooth windows only');
  } else if (burst !== undefined && burst > max) {
    report.refuse([...at, 'burst'], '`burst` must be at most `max`');
  }
  const counted = epoch === 1 ? unit : `${unit}#${epoch}`;
  const common = epoch === 1 ? {} : { epoch };
  // `join` yields one flat string. With a template literal, V8 would retain every piece.
  if (calendar !== undefined) {
    const id = [owner, by, counted, calendar.unit, calendar.zone].join('/');
    return { id, max, perMs, by, unit, window: 'fixed', calendar, ...common };
  }
  const id = [owner, by, counted, perMs === undefined ? 'life' : formatDuration(perMs), window].join('/');
  return { id, max, perMs, by, unit, window, ...(burst === undefined ? {} : { burst }), ...common };
}

function loadLength(per: string, at: YamlPath, report: Report): number | undefined {
  const perMs = parseDuration(per);
  if (perMs === undefined || perMs < 1000 || perMs > MAX_LIMIT_MS) {
    const meant = PERIOD_SPELLINGS.get(per.toLowerCase());
    const hint = meant === undefined ? '' : `: write \`${meant}\``;
    report.refuse(
      [...at, 'per'],
      `${quoteSource(per)} is not a valid period for a limit${hint}`,
      '1s to 366d, day, week, month, quarter, year, or life',
    );
  }
  return perMs;
}

function loadCalendar({ per, zone }: LimitDocument, at: YamlPath, report: Report): LimitCalendar | undefined {
  if (!isCalendarUnit(per)) {
    if (zone !== undefined) {
      report.refuseAtKey([...at, 'zone'], '`zone` requires `per: day`, `week`, `month`, `quarter` or `year`');
    }
    return undefined;
  }
  const expected = 'an IANA name such as Europe/Berlin';
  if (zone === undefined) {
    report.refuse([...at, 'per'], `\`per: ${per}\` follows the calendar, and needs a \`zone\``, expected);
  } else if (!isTimeZone(zone)) {
    report.refuse([...at, 'zone'], `${quoteSource(zone)} is not a known time zone`, expected);
  }
  return { unit: per, zone: zone ?? '' };
}
