/** Delivers each notification to its destinations, and retries until it is accepted or expires. */

import { backoffMs } from '../../../common/backoff.ts';
import { isUrgent, type Notification } from '../notification.ts';
import type { Destination, EgressProcessConfiguration, Outcome } from '../protocol.ts';
import { DeliveryError } from './outbound/delivery-error.ts';
import { type Delivery, type Queue, QueueFullError } from './queue.ts';

/** Concurrent deliveries per destination. */
const MAX_IN_FLIGHT = 4;
const JITTER = 0.2;

interface DispatcherOptions {
  readonly configuration: EgressProcessConfiguration;
  readonly queue: Queue;
  /** Makes one attempt. Rejects with DeliveryError. */
  readonly deliver: (destination: Destination, notification: Notification) => Promise<void>;
  readonly outcome: (outcome: Outcome) => void;
  readonly now: () => number;
  /** Schedules `run`. It never runs if the process exits first. */
  readonly after: (ms: number, run: () => void) => void;
  readonly random: () => number;
}

interface DestinationQueue {
  readonly destination: Destination;
  /** In arrival order, with urgent deliveries first. */
  readonly waiting: Delivery[];
  inFlight: number;
}

/** Destinations are independent of each other, and a failing delivery does not block later ones. */
export class Dispatcher {
  readonly #options: DispatcherOptions;
  readonly #destinations: ReadonlyMap<string, DestinationQueue>;
  readonly #attempts = new Map<string, number>();
  #finished: (() => void) | undefined;

  constructor(options: DispatcherOptions) {
    this.#options = options;
    this.#destinations = new Map(
      options.configuration.destinations.map((destination) => [
        destination.name,
        { destination, waiting: [], inFlight: 0 },
      ]),
    );
  }

  /** Resumes the deliveries that a previous process left. Drops those whose destination is no longer configured. */
  resume(deliveries: readonly Delivery[]): void {
    for (const delivery of deliveries) {
      const target = this.#destinations.get(delivery.destination);
      if (target !== undefined) this.#enqueue(target, delivery);
      else this.#end(delivery, 'given-up', 'the destination is no longer configured');
    }
  }

  /** Queues durably for every subscriber. Returns those skipped because the queue is full. Throws if a write fails. */
  enqueueNotification(notification: Notification): readonly string[] {
    const full: string[] = [];
    for (const target of this.#destinations.values()) {
      const { name, events, groups } = target.destination;
      if (!events.includes(notification.type)) continue;
      const voters = notification.data['groups']?.toString().split(' ');
      if (groups && voters && !voters.some((group) => groups.includes(group))) continue;
      try {
        this.#enqueue(target, this.#options.queue.add(name, notification));
      } catch (error) {
        if (!(error instanceof QueueFullError)) throw error;
        full.push(`${name} (${error.message})`);
      }
    }
    return full;
  }

  /** Stops starting deliveries, which stay on disk. Resolves when none is in flight. */
  finish(): Promise<void> {
    return new Promise((resolve) => {
      this.#finished = () => {
        if ([...this.#destinations.values()].every(({ inFlight }) => inFlight === 0)) resolve();
      };
      this.#finished();
    });
  }

  #enqueue(target: DestinationQueue, delivery: Delivery): void {
    if (isUrgent(delivery.notice)) target.waiting.unshift(delivery);
    else target.waiting.push(delivery);
    this.#pump(target);
  }

  #pump(target: DestinationQueue): void {
    this.#finished?.();
    while (this.#finished === undefined && target.inFlight < MAX_IN_FLIGHT) {
      const delivery = target.waiting.shift();
      if (delivery === undefined) return;
      target.inFlight += 1;
      void this.#attempt(target, delivery);
    }
  }

  async #attempt(target: DestinationQueue, delivery: Delivery): Promise<void> {
    const attempts = (this.#attempts.get(delivery.file) ?? 0) + 1;
    this.#attempts.set(delivery.file, attempts);
    try {
      await this.#options.deliver(target.destination, delivery.notice);
      this.#end(delivery, 'delivered');
    } catch (error) {
      this.#failed(target, delivery, attempts, error);
    } finally {
      target.inFlight -= 1;
      this.#pump(target);
    }
  }

  #failed(target: DestinationQueue, delivery: Delivery, attempts: number, error: unknown): void {
    const { configuration, now, after, outcome, random } = this.#options;
    const why = error instanceof DeliveryError ? error.message : 'internal error';
    if (now() - delivery.queuedAt >= configuration.giveUpAfterMs) {
      this.#end(delivery, 'given-up', why);
      return;
    }
    outcome({
      destination: delivery.destination,
      notice: delivery.notice.id,
      what: 'failed',
      attempts,
      why,
    });
    const { firstRetryMs: firstMs, longestRetryMs: longestMs } = configuration;
    const pause = backoffMs({ firstMs, longestMs, jitter: JITTER }, attempts - 1, random);
    const asked = error instanceof DeliveryError ? (error.retryAfterMs ?? 0) : 0;
    after(Math.max(pause, asked), () => this.#enqueue(target, delivery));
  }

  #end(delivery: Delivery, what: 'delivered' | 'given-up', why?: string): void {
    const attempts = this.#attempts.get(delivery.file) ?? 0;
    this.#attempts.delete(delivery.file);
    this.#options.queue.done(delivery);
    this.#options.outcome({
      destination: delivery.destination,
      notice: delivery.notice.id,
      what,
      attempts,
      why,
    });
  }
}
