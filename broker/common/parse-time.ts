/** Parses an absolute time in the forms that people type and that common tools print. */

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
