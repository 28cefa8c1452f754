/** Aggregates connections that were refused before authentication into one audit entry per time window. */

import type { Refusal } from '../../api/gateway/protocol.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import type { Clock } from '../../audit/write/clock.ts';

interface RefusedHandshakesOptions {
  readonly audit: Pick<AuditLog, 'append'>;
  readonly clock: Clock;
  readonly windowMs: number;
  /** Called if the entry cannot be written. The counts carry over to the next window. */
  readonly onFailure: (error: unknown) => void;
}

/**
 * Unauthenticated peers can open any number of connections, so a window or a reader causes at most one entry, with a
 * count per reason. A crash loses the current window's counts, which the log notes at the next start.
 */
export class RefusedHandshakes {
  /** A change applies from the next window. */
  windowMs: number;
  readonly #options: RefusedHandshakesOptions;
  readonly #sinceStart = new Map<Refusal, number>();
  readonly #window = new Map<Refusal, number>();
  #from = 0;
  #to = 0;
  #cancelTimer: (() => void) | undefined;

  constructor(options: RefusedHandshakesOptions) {
    this.#options = options;
    this.windowMs = options.windowMs;
  }

  get sinceStart(): ReadonlyMap<Refusal, number> {
    return this.#sinceStart;
  }

  count(reason: Refusal, count: number): void {
    const { clock } = this.#options;
    this.#to = clock.now();
    if (this.#window.size === 0) this.#from = this.#to;
    add(this.#sinceStart, reason, count);
    add(this.#window, reason, count);
    this.#schedule();
  }

  /** Flushes the pending counts. Call before closing the audit log. */
  async close(): Promise<void> {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    await this.flush();
  }

  #schedule(): void {
    this.#cancelTimer ??= this.#options.clock.after(this.windowMs, () => {
      this.#cancelTimer = undefined;
      void this.flush();
    });
  }

  /** Writes the pending counts now. Never rejects. */
  async flush(): Promise<void> {
    if (this.#window.size === 0) return;
    const counts = new Map(this.#window);
    const from = this.#from;
    this.#window.clear();
    try {
      await this.#options.audit.append({
        kind: 'refusals',
        subject: 'lastmile',
        operation: 'gateway.handshake',
        decision: 'deny',
        detail: {
          count: [...counts.values()].reduce((sum, count) => sum + count, 0),
          from: new Date(from).toISOString(),
          to: new Date(this.#to).toISOString(),
          reasons: Object.fromEntries(counts),
        },
      });
    } catch (error) {
      for (const [reason, count] of counts) add(this.#window, reason, count);
      this.#from = from;
      this.#options.onFailure(error);
      this.#schedule();
    }
  }
}

function add(counts: Map<Refusal, number>, reason: Refusal, count: number): void {
  counts.set(reason, (counts.get(reason) ?? 0) + count);
}
