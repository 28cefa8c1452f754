/** Formats the numbers and times of views and reports, the same in every locale. */

export function formatCount(value: number | string): string {
  return typeof value === 'number' ? value.toLocaleString('en-US') : value;
}

export function formatPeriod({ since, until }: { readonly since: string; readonly until: string }): string {
  return `${formatTime(since)} to ${formatTime(until)}`;
}

/** Formats RFC 3339 or Unix milliseconds as `2026-03-01 12:00 UTC`. Returns an invalid time unchanged. */
export function formatTime(time: string | number, unit: 'minute' | 'second' = 'minute'): string {
  const text = new Date(time).toJSON() as string | null;
  return text === null ? String(time) : `${text.slice(0, unit === 'minute' ? 16 : 19).replace('T', ' ')} UTC`;
}
