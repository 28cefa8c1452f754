/** Provides commander argument parsers for numbers, lists, durations and IDs. */

import { InvalidArgumentError } from 'commander';
import { parseDuration } from '../../../policy/names/duration.ts';

export function positiveInteger(text: string): number {
  const value = Number(text);
  if (!/^\d{1,15}$/.test(text) || value < 1)
    throw new InvalidArgumentError('Give a whole number, 1 or greater.');
  return value;
}

export function count(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError('Give a whole number, 0 or greater.');
  return Number(text);
}

export function port(text: string): number {
  const value = count(text);
  if (value > 65535) throw new InvalidArgumentError('Give a port, 0 to 65535.');
  return value;
}

export function collect(value: string, previous: readonly string[]): string[] {
  return [...previous, value];
}

/** Returns `{version}`, or `{}` if no version is given. The client's types do not accept an explicit undefined. */
export function optionalVersion(version: number | undefined): { version?: number } {
  return version === undefined ? {} : { version };
}

/** Parses a policy-style duration, such as `15m`, to whole seconds. */
export function seconds(text: string): number {
  const milliseconds = parseDuration(text);
  if (milliseconds === undefined || milliseconds < 1000 || milliseconds % 1000 !== 0) {
    throw new InvalidArgumentError('Write it as 90s, 15m, 8h or 30d.');
  }
  return milliseconds / 1000;
}

/** Like `seconds`, but also accepts `0` for no delay. */
export function delay(text: string): number {
  return /^0s?$/.test(text) ? 0 : seconds(text);
}

/** Like `seconds`, but also accepts a bare number, for options whose help shows the default that way. */
export function plainSeconds(text: string): number {
  return /^\d+$/.test(text) ? positiveInteger(text) : seconds(text);
}

/** Validates an idempotency key. Its length is measured in UTF-8, as it is sent. */
export function requestId(text: string): string {
  const bytes = Buffer.byteLength(text);
  if (bytes < 16 || bytes > 64)
    throw new InvalidArgumentError('Give 16 to 64 bytes that are unique to this request, such as a UUID.');
  return text;
}

/** Declares an option that may be given several times, or not at all. */
export function repeatable(help: string) {
  return { help, parse: collect, default: [], defaultText: 'none' };
}
