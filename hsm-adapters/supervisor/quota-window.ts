/** Tells a quota from a fault by how long a token has refused everything, since both return the same codes. */

/** Covers a quota per minute. A module that only a new worker can repair waits this long for it. */
export const QUOTA_WINDOW_MS = 65_000;

export class QuotaWindow {
  #firstRefusalAt = 0;
  #lastRefusalAt = Number.NEGATIVE_INFINITY;

  /** Records that all known-good operations were refused. Returns true while a quota can explain that. */
  refused(now: number): boolean {
    // The token may have recovered while nobody called it.
    if (now - this.#lastRefusalAt > QUOTA_WINDOW_MS) this.#firstRefusalAt = now;
    this.#lastRefusalAt = now;
    return now - this.#firstRefusalAt < QUOTA_WINDOW_MS;
  }

  /** Call when the token accepts what it has refused. */
  end(): void {
    this.#lastRefusalAt = Number.NEGATIVE_INFINITY;
  }
}
