/** Tracks what the collector of a usage log vouches for: up to when the log is complete, and for which keys. */

/** A collector's statement that the log has every use before `time`, except those in its gaps. */
export type Heartbeat = {
  /** RFC 3339, by the collector's clock. */
  readonly time: string;
  /** The collector counts as silent once its latest heartbeat is older than this. */
  readonly maxSilenceMs: number;
  /** Set if the HSM's log names keys by IDs of this length only. */
  readonly idBytes?: number;
};

/** A log that has never had a heartbeat is not expected to have one. */
export class CollectorWatch {
  #heartbeat: Heartbeat | undefined;
  #heardAt = 0;
  /** Times of the monotonic clock: up to when the latest reading was complete, and when one last had a gap. */
  #completeAt = Number.NEGATIVE_INFINITY;
  #gapAt = Number.NEGATIVE_INFINITY;
  /** The CKA_IDs that the broker has used, but that the log has never named. */
  readonly #neverNamed = new Set<string>();
  readonly #now: () => number;

  /** `now` returns milliseconds of a monotonic clock. */
  constructor(now: () => number) {
    this.#now = now;
  }

  get heartbeat(): Heartbeat | undefined {
    return this.#heartbeat;
  }

  heard(heartbeat: Heartbeat | undefined): void {
    if (heartbeat === undefined) return;
    this.#heartbeat = heartbeat;
    this.#heardAt = this.#now();
  }

  /** Returns how far the log can be behind the HSM. A step of the wall clock cannot make a dead collector look alive. */
  lagMs(): number {
    if (this.#heartbeat === undefined) return 0;
    const age = Math.abs(Date.now() - Date.parse(this.#heartbeat.time));
    // A lag of 0 would claim that the log has the calls of this very millisecond.
    return Math.max(1, age, this.#now() - this.#heardAt);
  }

  /** Notes that the log was read at the monotonic time `at`, and returns its lag. */
  read(at: number, hasGap: boolean): number {
    const lagMs = this.lagMs();
    this.#completeAt = at - lagMs;
    if (hasGap) this.#gapAt = at;
    return lagMs;
  }

  /** True if a later heartbeat would vouch for the monotonic time `at`, or for the reading that had a gap. */
  isBehind(at: number): boolean {
    return this.#heartbeat !== undefined && this.#completeAt < Math.max(at, this.#gapAt);
  }

  /** Returns the end of the period from `since` that a reading at `time` has compared. All three are RFC 3339. */
  completeUntil(since: string, time: string): string {
    const vouched = this.#heartbeat?.time;
    if (vouched === undefined || vouched > time) return time;
    return vouched < since ? since : vouched;
  }

  /** Describes the collector's silence, if any. `delayMs` is how long a line can take to reach the file. */
  silence(delayMs: number): string | undefined {
    if (this.#heartbeat === undefined) return undefined;
    const { time, maxSilenceMs } = this.#heartbeat;
    if (this.lagMs() <= maxSilenceMs + delayMs) return undefined;
    return `its log collector has been silent since ${time}`;
  }

  /** Notes how many uses of a key the log has shown, and how many of the broker's own are overdue in it. */
  compared(ckaId: string, shown: number, overdue: number): void {
    if (shown > 0) this.#neverNamed.delete(ckaId);
    else if (overdue > 0) this.#neverNamed.add(ckaId);
  }

  /** True if the log names this key by something other than its CKA_ID. */
  isUnobserved(ckaId: string): boolean {
    const idBytes = this.#heartbeat?.idBytes;
    if (idBytes === undefined) return false;
    return ckaId.length !== 2 * idBytes || this.#neverNamed.has(ckaId);
  }
}
