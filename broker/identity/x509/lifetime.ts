/** Detects certificates that are close to expiry and paces the warnings about them. */

import type { X509Certificate } from 'node:crypto';

export interface Lifetime {
  /** Milliseconds since the epoch. */
  readonly notBefore: number;
  readonly notAfter: number;
}

/** Below the third that is left when cert-manager and `ca renew --if-due` renew. */
export const OVERDUE_FRACTION = 0.25;
const SHORT_LIVED_MS = 8 * 86_400_000;

/** True if a routine renewal should have replaced the certificate by now. */
export function isOverdue({ notBefore, notAfter }: Lifetime, now: number): boolean {
  return notAfter - now < (notAfter - notBefore) * OVERDUE_FRACTION;
}

/** A short-lived certificate is renewed by software, such as SPIRE. */
export function isShortLived({ notBefore, notAfter }: Lifetime): boolean {
  return notAfter - notBefore <= SHORT_LIVED_MS;
}

/** `ending` means that at most a third of the lifetime remains. */
type LifeStage = 'not-yet' | 'good' | 'ending' | 'ended';

export function validityStage({ notBefore, notAfter }: Lifetime, now: number): LifeStage {
  // The negated comparison treats an unparsable date (NaN) as expired.
  if (!(now <= notAfter)) return 'ended';
  if (now < notBefore) return 'not-yet';
  return notAfter - now <= (notAfter - notBefore) / 3 ? 'ending' : 'good';
}

export function isValidAt({ validFromDate, validToDate }: X509Certificate, now: number): boolean {
  return validFromDate.getTime() <= now && now <= validToDate.getTime();
}

/**
 * Returns a level that rises as expiry approaches, or 0 if no warning is due. Logging once per level gives a warning
 * when a third of the lifetime remains, each time the remainder halves, at expiry, and hourly after that.
 */
export function expiryWarningLevel(lifetime: Lifetime, now: number): number {
  const stage = validityStage(lifetime, now);
  if (stage === 'good') return 0;
  if (stage === 'not-yet') return 1;
  const { notBefore, notAfter } = lifetime;
  if (stage === 'ended') {
    const hours = Math.floor((now - notAfter) / HOUR_MS);
    return MAX_WARNINGS + 2 + (Number.isNaN(hours) ? 0 : hours);
  }
  const halvings = Math.floor(Math.log2((notAfter - notBefore) / 3 / (notAfter - now)));
  return 1 + Math.min(MAX_WARNINGS, Math.max(0, halvings));
}

const HOUR_MS = 3_600_000;
/** After this many halvings, a third of ten years is down to a few seconds. */
const MAX_WARNINGS = 24;

/** Formats a relative time with a single unit: `in 3 hours`, `5 minutes ago` or `now`. */
export function fromNow(moment: number, now: number): string {
  const distance = Math.abs(moment - now);
  const [unit, name] = UNITS.find(([size]) => distance >= size) ?? [0, ''];
  if (unit === 0) return 'now';
  const count = Math.floor(distance / unit);
  const text = `${count} ${name}${count === 1 ? '' : 's'}`;
  return moment > now ? `in ${text}` : `${text} ago`;
}

const UNITS: readonly (readonly [number, string])[] = [
  [24 * HOUR_MS, 'day'],
  [HOUR_MS, 'hour'],
  [60_000, 'minute'],
  [1000, 'second'],
];

export function isInLastTenth({ notBefore, notAfter }: Lifetime, now: number): boolean {
  return notAfter - now < (notAfter - notBefore) / 10;
}
