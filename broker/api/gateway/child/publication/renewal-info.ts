/** When each live certificate should be renewed (RFC 9773), from what the broker has told of it. */

import type { CertificateUpdate } from '../../../../proto/certificate-update.ts';

const MAX_CERTIFICATES = 1_000_000;
/** Certificates that are checked for expiry with each update, and four more for each that it brings. */
const SWEPT = 256;
const HOUR_MS = 3_600_000;

type State = Extract<CertificateUpdate, { readonly kind: 'state' }>;

export class RenewalInfo {
  readonly #max: number;
  readonly #known = new Map<string, readonly [notBefore: number, notAfter: number, revoked: number]>();
  #sweep = this.#known.entries();
  #renewNow: ReadonlySet<string> = new Set();
  #now = 0;
  /** How many there was no room for, and when the last of them expires. */
  #dropped = { count: 0, until: 0 };

  constructor(max: number = MAX_CERTIFICATES) {
    this.#max = max;
  }

  /** Above 0, an identifier that is not here may be that of a live certificate all the same. */
  get dropped(): number {
    return this.#dropped.count;
  }

  take({ now, certificates, renewNow }: State): void {
    this.#now = now;
    this.#renewNow = new Set(renewNow);
    if (now > this.#dropped.until) this.#dropped = { count: 0, until: 0 };
    for (let left = Math.min(this.#known.size + 1, SWEPT + 4 * certificates.length); left > 0; left--) {
      const { value } = this.#sweep.next();
      if (value === undefined) this.#sweep = this.#known.entries();
      else if (value[1][1] < now) this.#known.delete(value[0]);
    }
    for (const [id, notBefore, notAfter, isRevoked] of certificates) {
      if (this.#known.size < this.#max || this.#known.has(id))
        this.#known.set(id, [notBefore, notAfter, Number(isRevoked)]);
      else this.#dropped = { count: this.#dropped.count + 1, until: Math.max(this.#dropped.until, notAfter) };
    }
  }

  /** The RenewalInfo object (section 4.2) as JSON, and its `Retry-After` (section 4.3). Undefined: not a live certificate. */
  find(id: string): { readonly body: string; readonly retryAfterSeconds: number } | undefined {
    const found = this.#known.get(id);
    if (found === undefined || found[1] < this.#now) return undefined;
    const [notBefore, notAfter, revoked] = found;
    const lifetime = notAfter - notBefore;
    const isUrgent = revoked === 1 || this.#renewNow.has(id.slice(0, id.indexOf('.')));
    // In the past also for a client whose clock is behind.
    const past = Math.min(notBefore, this.#now) - HOUR_MS;
    const window = isUrgent ? [past - HOUR_MS, past] : [notAfter - lifetime / 3, notAfter - lifetime / 6];
    const [start, end] = window.map((time) => new Date(time).toISOString().replace('.000Z', 'Z'));
    return {
      body: JSON.stringify({ suggestedWindow: { start, end } }),
      retryAfterSeconds: Math.round(Math.min(HOUR_MS, Math.max(60_000, lifetime / 24)) / 1000),
    };
  }
}
