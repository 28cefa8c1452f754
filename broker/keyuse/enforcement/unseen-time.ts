/** Keeps the stretches of time that the broker has not seen pass, so that old ones can be distinguished from recent ones. */

/** Longer downtime cannot be distinguished from a start with a wrong date, so all of it counts as unseen. */
export const MAX_DOWNTIME_MS = 86_400_000;
const MAX_SPANS = 32;

/** In whole Unix milliseconds, by the broker's clock. */
export interface TimeSpan {
  readonly startsAt: number;
  readonly endsAt: number;
}

export function totalMs(spans: readonly TimeSpan[]): number {
  return spans.reduce((sum, { startsAt, endsAt }) => sum + endsAt - startsAt, 0);
}

export class UnseenTime {
  #spans: readonly TimeSpan[];

  constructor(spans: readonly TimeSpan[] = []) {
    this.#spans = spans;
  }

  /** In the order in which they were added. */
  get spans(): readonly TimeSpan[] {
    return this.#spans;
  }

  /** Records that the clock moved to `endsAt`. A negative amount corrects a date that was ahead, and takes time back. */
  add(byMs: number, endsAt: number): void {
    if (byMs <= 0) {
      this.limitTo(totalMs(this.#spans) + byMs);
      return;
    }
    this.#spans = [...this.#spans, { startsAt: endsAt - byMs, endsAt }];
    if (this.#spans.length <= MAX_SPANS) return;
    // Merging moves the oldest time later, where it counts for longer.
    const oldest = this.#spans.slice(0, 2);
    const latest = Math.max(...oldest.map((span) => span.endsAt));
    this.#spans = [{ startsAt: latest - totalMs(oldest), endsAt: latest }, ...this.#spans.slice(2)];
  }

  /** Takes back the newest time, until at most `maxMs` remain. */
  limitTo(maxMs: number): void {
    const kept: TimeSpan[] = [];
    for (const { startsAt, endsAt } of this.#spans) {
      const leftMs = maxMs - totalMs(kept);
      if (leftMs > 0) kept.push({ startsAt, endsAt: Math.min(endsAt, startsAt + leftMs) });
    }
    this.#spans = kept;
  }

  /** Returns how much of the recorded time lies inside a period. */
  within({ startsAt, endsAt }: TimeSpan): number {
    const parts = this.#spans.map(
      (span) => Math.min(span.endsAt, endsAt) - Math.max(span.startsAt, startsAt),
    );
    return parts.reduce((sum, partMs) => sum + Math.max(0, partMs), 0);
  }

  /** Returns the time that went unseen since a period began. */
  since(period: TimeSpan): number {
    return this.#spans.reduce((sum, span) => sum + partSince(period, span), 0);
  }
}

function partSince(period: TimeSpan, span: TimeSpan): number {
  if (span.startsAt >= period.startsAt) return span.endsAt - span.startsAt;
  const partMs = span.endsAt - period.startsAt;
  if (span.endsAt >= period.endsAt) return partMs;
  // Downtime that ended on the period's first day took no more of it than an ordinary restart may.
  return partMs > MAX_DOWNTIME_MS ? partMs : 0;
}
