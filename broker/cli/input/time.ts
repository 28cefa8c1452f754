/** Parses times given on the command line. */

import { InvalidArgumentError } from 'commander';
import { parseDuration } from '../../../policy/names/duration.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

const MONTHS = 'jan feb mar apr may jun jul aug sep oct nov dec'.split(' ');
const ISO_DATE = String.raw`(?<year>\d{4})-(?<month>\d\d)-(?<day>\d\d)`;
/** Temporal would accept a leap second in every minute. */
const CLOCK = String.raw`(?<minutes>\d\d:\d\d)(?<seconds>:(?:[0-5]\d|(?<=59:)60)(?:[.,]\d+)?)?`;
const ZONE = String.raw`(?: ?(?<zone>Z|UTC?|GMT|[+-]\d\d(?::?\d\d)?))?`;
const FORMS = [
  `${ISO_DATE}(?:[T ]${CLOCK}${ZONE})?`,
  // `date -R` and HTTP.
  String.raw`(?:[a-z]{3},? )?(?<day>\d\d?) (?<month>[a-z]{3}) (?<year>\d{4}) ${CLOCK}${ZONE}`,
  // `date -u`.
  String.raw`[a-z]{3} (?<month>[a-z]{3}) (?<day>\d\d?) ${CLOCK}${ZONE} (?<year>\d{4})`,
  // `git log` and `openssl x509 -dates`.
  String.raw`(?:[a-z]{3} )?(?<month>[a-z]{3}) (?<day>\d\d?) ${CLOCK} (?<year>\d{4})${ZONE}`,
].map((form) => new RegExp(`^${form}$`, 'i'));

/**
 * Returns epoch milliseconds. A date alone is midnight UTC, and a time without an offset is local. Unlike
 * `Date.parse`, this rejects days that do not exist and ambiguous forms such as `01/02/2026`.
 */
export function parseTime(text: string): number | undefined {
  const spaced = text.trim().replaceAll(/\s+/g, ' ');
  const parts = FORMS.map((form) => form.exec(spaced)?.groups).find(Boolean);
  if (parts === undefined) return undefined;
  const { year, month = '', day = '', minutes, seconds = ':00', zone } = parts;
  const monthNumber = /\d/.test(month) ? month : String(MONTHS.indexOf(month.toLowerCase()) + 1);
  const date = `${year}-${monthNumber.padStart(2, '0')}-${day.padStart(2, '0')}`;
  const nanoseconds = seconds.replace(/([.,]\d{9})\d+/, '$1');
  const dateTime = `${date}T${minutes ?? '00:00'}${nanoseconds}`;
  try {
    if (minutes !== undefined && zone === undefined) return localTime(dateTime);
    return Temporal.Instant.from(dateTime + (zone ?? 'Z').replace(/^(?:UTC?|GMT)$/i, 'Z')).epochMilliseconds;
  } catch (error) {
    // The day, hour or offset does not exist.
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}

/** `Date` applies the zone, because Temporal cannot name one that `TZ` gives as a rule or a file. */
function localTime(dateTime: string): number {
  return Date.parse(Temporal.PlainDateTime.from(dateTime).toString({ smallestUnit: 'millisecond' }));
}

/** Parses an absolute time and returns it as RFC 3339 in UTC. */
export function absoluteTime(text: string): string {
  const at = parseTime(text);
  if (at === undefined)
    throw new InvalidArgumentError('Give a time such as 2026-11-20T08:00:00Z, or a date such as 2026-11-20.');
  return new Date(at).toISOString();
}

/** Parses an absolute time or a time ago (`15m`, `2h`, `30d`). Returns RFC 3339 in UTC, the format of audit entries. */
export function timeOrAgo(text: string): string {
  const ago = parseDuration(text);
  const at = ago === undefined ? parseTime(text) : Date.now() - ago;
  // Reject times before 1970: no entry is that old, and very early years have a different string format.
  if (at === undefined || at < 0)
    throw new InvalidArgumentError(
      'Give a time such as 2026-11-20T08:00:00Z, a date such as 2026-11-20, or how long ago: 15m, 2h, 30d.',
    );
  return new Date(at).toISOString();
}

/** @throws CliError if the range is empty, because an empty result would then be misleading */
export function requireRange({ since, until }: { readonly since?: string; readonly until?: string }): void {
  if (since === undefined || until === undefined || since < until) return;
  throw new CliError(EXIT.usage, `--since ${since} is not before --until ${until}`);
}
