/** Says which calls a trouble hits, and for how long it delays them. The devices and the judge share this. */

import { DELAYS, type DeviceCall, LARGE_BYTES, type Span, type Trouble } from './scenario.ts';

/** The default of `hang_limit`. */
export const HANG_LIMIT_MS = 10_000;

export interface Asked {
  readonly call: DeviceCall;
  /** Undefined for random bytes. */
  readonly key: string | undefined;
  readonly bytes: number;
}

export function isAmong(kinds: readonly Trouble['kind'][], { kind }: Trouble): boolean {
  return kinds.includes(kind);
}

export function overlaps(one: Span, other: Span): boolean {
  return one.from <= other.until && other.from < one.until;
}

export function covers(trouble: Trouble, { call, key, bytes }: Asked): boolean {
  if (trouble.key !== undefined && trouble.key !== key) return false;
  if (trouble.call !== undefined && trouble.call !== call) return false;
  return trouble.kind !== 'large-inputs-slow' || bytes >= LARGE_BYTES;
}

/** Returns the most commands that a device with these troubles runs at a time. */
export function widthOf(troubles: readonly Trouble[]): number {
  return Math.min(...troubles.filter(({ kind }) => kind === 'serial').map(({ width = 1 }) => width));
}

/** Returns how long a call takes that the trouble hits at `now`, or 0 if it delays nothing. */
export function delayMs(trouble: Trouble, now: number): number {
  const { kind, from, until, ms } = trouble;
  if (!isAmong(DELAYS, trouble)) return 0;
  if (kind === 'hanging') return until - now;
  return kind === 'creeping' ? Math.round((ms * (Math.min(now, until) - from)) / (until - from)) : ms;
}
