/** Delivers one sink's queue in order, one delivery at a time, and retries indefinitely. */

import { backoffMs } from '../../../../common/backoff.ts';
import type { QueueState, SinkConfig } from '../../sink-protocol.ts';
import { DeliveryError, reasonOf } from '../outbound/delivery-error.ts';
import type { BatchQueue } from './batch-queue.ts';
import type { Exporter } from './exporter.ts';
import { type SentEntry, toSentEntry } from './formats.ts';

/** Maximum size of one delivery. A stream lingers before closing, so it sends more at a time to compensate. */
const DELIVERY_BYTES = { stream: 8 << 20, other: 1 << 20 } as const;
/** A mandatory sink blocks key use, so it is retried more often. */
const MAX_BACKOFF_MS = { mandatory: 2_000, other: 30_000 } as const;

export class Sender {
  readonly #sink: SinkConfig;
  readonly #queue: BatchQueue;
  readonly #export: Exporter;
  readonly #maxBytes: number;
  /** Delivery size. Drops to one batch on failure and doubles on success, so a slow link makes progress. */
  #bytes: number;
  #sending: Promise<void> | undefined;
  #pause: NodeJS.Timeout | undefined;
  #failures = 0;
  #failure: string | undefined;
  #isFinishing = false;
  /** Since this process started. OTLP does not identify rejected records, so the range covers whole requests. */
  #rejected: { readonly count: number; readonly firstLeaf: number } | undefined;
  #warning: string | undefined;

  constructor(sink: SinkConfig, queue: BatchQueue, exporter: Exporter) {
    this.#sink = sink;
    this.#queue = queue;
    this.#export = exporter;
    this.#maxBytes = DELIVERY_BYTES[/^(tcp|tls):/i.test(sink.url ?? '') ? 'stream' : 'other'];
    this.#bytes = this.#maxBytes;
  }

  /** See `SinkPut`. @throws Error if the queue is unusable */
  async put(after: string | undefined, body: Buffer): Promise<QueueState> {
    try {
      return { ...(await this.#queue.put(after, body)), failure: this.#failure, warning: this.#warning };
    } catch (cause) {
      throw new Error(`its queue cannot be written: ${reasonOf(cause as Error)}`, { cause });
    } finally {
      this.#wake();
    }
  }

  /** Waits for the in-flight delivery and starts no more. */
  async finish(): Promise<void> {
    this.#isFinishing = true;
    await this.#sending;
    clearTimeout(this.#pause);
  }

  #wake(): void {
    if (this.#pause !== undefined) return;
    this.#sending ??= this.#drain()
      .catch((error: Error) => this.#failed(error))
      .finally(() => {
        this.#sending = undefined;
      });
  }

  async #drain(): Promise<void> {
    while (!this.#isFinishing) {
      const next = await this.#queue.peek(this.#bytes);
      if (next === undefined) return;
      const entries = next.entries
        .map(toSentEntry)
        .filter(({ fields }) => fields.leaf >= this.#sink.firstLeaf);
      if (entries.length > 0) await this.#export(entries, (count, why) => this.#warn(entries, count, why));
      [this.#failure, this.#failures] = ['', 0];
      this.#bytes = Math.min(Math.max(2 * this.#bytes, 1 << 16), this.#maxBytes);
      await this.#queue.delivered(next.position);
    }
  }

  #warn(entries: readonly SentEntry[], rejected: number, quotedReason: string): void {
    if (rejected === 0) {
      if (this.#rejected === undefined)
        this.#warning = `the collector accepts entries with a warning${quotedReason}`;
      return;
    }
    const { count = 0, firstLeaf = entries[0]!.fields.leaf } = this.#rejected ?? {};
    this.#rejected = { count: count + rejected, firstLeaf };
    const leaves = `${firstLeaf} to ${entries.at(-1)!.fields.leaf}`;
    this.#warning = `the collector rejected ${count + rejected} of the entries ${leaves}, which are not sent again${quotedReason}`;
  }

  #failed(error: Error): void {
    const { message, retryAfterMs = 0 } =
      error instanceof DeliveryError ? error : new DeliveryError(reasonOf(error));
    const longestMs = MAX_BACKOFF_MS[this.#sink.isMandatory ? 'mandatory' : 'other'];
    // Add jitter, because all brokers lose a receiver at the same time.
    const pauseMs = backoffMs({ firstMs: this.#sink.intervalMs, longestMs, jitter: 0.5 }, this.#failures);
    // Cap a mandatory sink's `Retry-After`, so that one proxy response cannot keep blocking key use.
    const askedMs = this.#sink.isMandatory ? Math.min(retryAfterMs, this.#sink.maxLagMs / 4) : retryAfterMs;
    [this.#failure, this.#failures, this.#bytes] = [message, this.#failures + 1, 0];
    this.#pause = setTimeout(
      () => {
        this.#pause = undefined;
        this.#wake();
      },
      Math.max(pauseMs, askedMs),
    );
  }
}
