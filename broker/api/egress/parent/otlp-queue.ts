/** A bounded in-memory queue for one telemetry signal, sent through the egress process one request at a time. */

import { lastmileLine } from '../../../base/command-hint.ts';
import type { Remedy, Step } from '../../../base/remedy.ts';
import { type Alarm, alarm } from '../../../common/alarms/alarm.ts';
import { backoffMs } from '../../../common/backoff.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import type { OtlpOutcome, Signal } from '../otlp-protocol.ts';
import { printable } from './egress-supervisor.ts';

interface OtlpQueueOptions {
  readonly signal: Signal;
  /** Above this size the oldest batch is dropped. The newest batch and the in-flight batch are always kept. */
  readonly maxBytes: number;
  /** Makes one attempt. The result comes from the egress process and is untrusted. */
  readonly post: (body: Uint8Array) => Promise<unknown>;
  readonly log: Log;
}

interface Batch {
  readonly body: Uint8Array;
  /** The number of spans or data points. */
  readonly items: number;
}

/** From OTLP, "Retryable Response Codes". A retry would not change any other status. */
const RETRYABLE: ReadonlySet<number> = new Set([429, 502, 503, 504]);
const PAUSE_MS = { first: 250, longest: 10_000, longestAsked: 60_000 } as const;
/** How long a loss is reported as a warning. */
const RECENT_MS = 300_000;
const ITEMS: Readonly<Record<Signal, string>> = { traces: 'spans', metrics: 'data points' };
const SEND_LESS = {
  traces: { verb: 'lower', setting: 'telemetry.traces.ratio' },
  metrics: { verb: 'raise', setting: 'telemetry.interval' },
} as const;

/** Never blocks its caller and never throws. Every item is exported, dropped or still queued. */
export class OtlpQueue {
  /** Item counts since the broker started. `rejected` covers both error statuses and partial successes. */
  readonly counts = { exported: 0, dropped: { 'queue-full': 0, rejected: 0 } };
  readonly #options: OtlpQueueOptions;
  #waiting: Batch[] = [];
  #bytes = 0;
  #sending: Promise<void> | undefined;
  #pause: NodeJS.Timeout | undefined;
  #failures = 0;
  #problem: { readonly why: string; readonly remedy: Remedy } | undefined;
  /** `performance.now()`. */
  #fullAt = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  constructor(options: OtlpQueueOptions) {
    this.#options = options;
  }

  add(body: Uint8Array, items: number): void {
    if (this.#isClosed || items === 0) return;
    this.#waiting.push({ body, items });
    this.#bytes += body.length;
    this.#trim();
    this.#wake();
  }

  /** Sends immediately, skipping any backoff. Resolves when the queue is empty or an attempt fails. */
  async flush(): Promise<void> {
    clearTimeout(this.#pause);
    this.#pause = undefined;
    this.#wake();
    await this.#sending;
  }

  /** Discards queued batches and errors when the operator disables export. The counters are kept. */
  clear(): void {
    clearTimeout(this.#pause);
    [this.#waiting, this.#bytes, this.#pause, this.#problem, this.#failures] = [
      [],
      0,
      undefined,
      undefined,
      0,
    ];
    this.#fullAt = Number.NEGATIVE_INFINITY;
  }

  close(): void {
    this.#isClosed = true;
    this.clear();
  }

  alarms(): readonly Alarm[] {
    const { signal } = this.#options;
    const { dropped } = this.counts;
    const about = [signal];
    const lost = `${dropped['queue-full'] + dropped.rejected} ${ITEMS[signal]} were dropped since the start`;
    if (this.#problem !== undefined) {
      const { why, remedy } = this.#problem;
      const summary = `telemetry: the collector does not accept ${signal}: ${why}; ${lost}`;
      return [
        alarm('telemetry-rejected', {
          about,
          summary,
          remedy,
        }),
      ];
    }
    const leftMs = this.#fullAt + RECENT_MS - performance.now();
    if (leftMs <= 0) return [];
    const { verb, setting } = SEND_LESS[signal];
    const summary = `telemetry: the collector fell behind on ${signal}: ${lost}`;
    const when = 'this continues';
    return [
      alarm('telemetry-dropped', {
        about,
        summary,
        remedy: [
          { setting, note: `${verb} it`, when },
          { ...RELOAD, when },
          { untilMs: Date.now() + Math.ceil(leftMs) },
        ],
      }),
    ];
  }

  #trim(): void {
    while (this.#bytes > this.#options.maxBytes && this.#waiting.length > 1) {
      const { body, items } = this.#waiting.shift()!;
      this.#bytes -= body.length;
      this.counts.dropped['queue-full'] += items;
      this.#fullAt = performance.now();
    }
  }

  #wake(): void {
    if (this.#pause === undefined && this.#waiting.length > 0) this.#sending ??= this.#drain();
  }

  async #drain(): Promise<void> {
    for (let batch = this.#waiting.shift(); batch !== undefined; batch = this.#waiting.shift()) {
      const waiting = this.#waiting;
      this.#bytes -= batch.body.length;
      const outcome = await this.#options
        .post(batch.body)
        .then(readOutcome, (error: Error): OtlpOutcome => ({ failure: error.message }));
      // `clear` was called during the attempt.
      if (waiting !== this.#waiting) continue;
      if (outcome.failure !== undefined && (outcome.status === undefined || RETRYABLE.has(outcome.status))) {
        this.#retry(batch, outcome.failure, outcome);
        break;
      }
      this.#settle(batch, outcome);
    }
    this.#sending = undefined;
  }

  #settle({ items }: Batch, { failure, status, rejected: some = 0, quotedReason = '' }: OtlpOutcome): void {
    const rejected = failure === undefined ? Math.min(some, items) : items;
    this.counts.exported += items - rejected;
    this.counts.dropped.rejected += rejected;
    this.#failures = 0;
    if (rejected > 0) {
      this.#recordProblem(failure ?? `it rejects some${quotedReason}`, remedyFor(status ?? 200));
    } else if (this.#problem !== undefined) {
      this.#options.log('info', 'the collector accepts telemetry again', { signal: this.#options.signal });
      this.#problem = undefined;
    }
  }

  #retry(batch: Batch, failure: string, { status, retryAfterMs = 0 }: OtlpOutcome): void {
    this.#recordProblem(failure, remedyFor(status));
    this.#waiting.unshift(batch);
    this.#bytes += batch.body.length;
    this.#trim();
    // Add jitter, because all brokers lose a collector at the same time.
    const ownMs = backoffMs(
      { firstMs: PAUSE_MS.first, longestMs: PAUSE_MS.longest, jitter: 0.5 },
      this.#failures++,
    );
    const pauseMs = Math.max(ownMs, Math.min(retryAfterMs, PAUSE_MS.longestAsked));
    this.#pause = setTimeout(() => void this.flush(), pauseMs).unref();
  }

  #recordProblem(why: string, remedy: Remedy): void {
    const { signal, log } = this.#options;
    if (this.#problem === undefined) log('warn', 'the collector does not accept telemetry', { signal, why });
    this.#problem = { why, remedy };
  }
}

const RELOAD: Step = { command: lastmileLine`config reload` };

function remedyFor(status: number | undefined): Remedy {
  if (status === undefined) {
    return atBroker(
      'start it, or correct url (OTLP/HTTP, usually port 4318), ca or certificate in telemetry.otlp',
    );
  }
  if (status === 401 || status === 403) {
    return atBroker('correct headers_file or certificate in telemetry.otlp');
  }
  if (status === 404 || (status >= 300 && status < 400)) {
    return atBroker('give it a pipeline for them, or correct telemetry.otlp.url');
  }
  return atCollector(status === 413 ? 'configure it to accept requests of 2 MiB' : "see the collector's log");
}

function atBroker(advice: string): Remedy {
  const note = `check the collector: ${advice}`;
  return [{ setting: 'telemetry.otlp', note }, RELOAD];
}

function atCollector(note: string): Remedy {
  return [{ page: 'docs/runbooks/alerts.md#deliveries-fail', note }];
}

function readOutcome(answer: unknown): OtlpOutcome {
  const {
    rejected,
    quotedReason = '',
    status,
    failure,
    retryAfterMs,
  } = Object(answer) as Record<string, unknown>;
  const count = (value: unknown) => (Number.isSafeInteger(value) ? Math.max(0, Number(value)) : undefined);
  if (typeof failure === 'string')
    return { failure: printable(failure), status: count(status), retryAfterMs: count(retryAfterMs) };
  const some = count(rejected);
  if (some === undefined || typeof quotedReason !== 'string')
    return { failure: 'the egress process sent a malformed response' };
  return { rejected: some, quotedReason: printable(quotedReason) };
}
