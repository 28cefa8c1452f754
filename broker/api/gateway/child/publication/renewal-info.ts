/** Computes each live certificate's renewal window (RFC 9773) from the broker's updates. */

import type { CertificateUpdate } from '../../../../proto/certificate-update.ts';

const MAX_CERTIFICATES = 1_000_000;
/** Each update checks this many certificates for expiry, plus four for each certificate that it adds. */
const SWEPT = 256;
const HOUR_MS = 3_600_000;

type State = Extract<CertificateUpdate, { readonly kind: 'state' }>;

export class RenewalInfo {
  readonly #max: number;
  readonly #known = new Map<string, readonly [notBefore: number, notAfter: number, revoked: number]>();
  #sweep = this.#known.entries();
  #renewNow: ReadonlySet<string> = new Set();
  #now = 0;
  /** How many certificates did not fit, and when the last of them expires. */
  #dropped = { count: 0, until: 0 };

  constructor(max: number = MAX_CERTIFICATES) {
    this.#max = max;
  }

  /** If this is above 0, an unknown identifier may still belong to a live certificate. */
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

  /** Returns a live certificate's RenewalInfo JSON (section 4.2) and `Retry-After` (section 4.3). */
  find(id: string): { readonly body: string; readonly retryAfterSeconds: number } | undefined {
    const found = this.#known.get(id);
    if (found === undefined || found[1] < this.#now) return undefined;
    const [notBefore, notAfter, revoked] = found;
    const lifetime = notAfter - notBefore;
    const isUrgent = revoked === 1 || this.#renewNow.has(id.slice(0, id.indexOf('.')));
    // Far enough in the past for a client whose clock is slow.
    const past = Math.min(notBefore, this.#now) - HOUR_MS;
    const window = isUrgent ? [past - HOUR_MS, past] : [notAfter - lifetime / 3, notAfter - lifetime / 6];
    const [start, end] = window.map((time) => new Date(time).toISOString().replace('.000Z', 'Z'));
    return {
      body: JSON.stringify({ suggestedWindow: { start, end } }),
      retryAfterSeconds: Math.round(Math.min(HOUR_MS, Math.max(60_000, lifetime / 24)) / 1000),
    };
  }
}
