/** Records the gateway's part of a trace: each request's arrival time and `traceparent`, and its response time. */

import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { TIMESTAMP_BYTES, writeTimestamp } from '../../../../hsm-adapters/processes/shared-clock.ts';
import { ARRIVAL_BYTES, DEPARTURE_BYTES, GatewayFrame, MAX_TRACEPARENT_BYTES } from '../protocol.ts';

/** Records per Departed frame. Batching avoids waking the broker for every response. */
const DEPARTURES = 64;

/** The broker decides which requests are traced and creates their spans. */
export class Timing {
  readonly #channel: Pick<FrameChannel, 'send'>;
  readonly #arrival = Buffer.alloc(ARRIVAL_BYTES);
  readonly #departures = Buffer.alloc(DEPARTURES * DEPARTURE_BYTES);
  #length = 0;

  constructor(channel: Pick<FrameChannel, 'send'>) {
    this.#channel = channel;
  }

  /** Returns the prefix of a `TIMED` request. The buffer is reused by the next call. @param at `performance.now()` */
  arrival(at: number, traceparent = ''): Buffer {
    writeTimestamp(this.#arrival, at, 0);
    this.#arrival[TIMESTAMP_BYTES] =
      traceparent === ''
        ? 0
        : this.#arrival.write(traceparent, TIMESTAMP_BYTES + 1, MAX_TRACEPARENT_BYTES, 'latin1');
    return this.#arrival;
  }

  /** Records that the response to request `id` was just handed to HTTP/2. */
  departed(id: number): void {
    const at = this.#departures.writeUInt32BE(id, this.#length);
    this.#length = writeTimestamp(this.#departures, performance.now(), at);
    if (this.#length === this.#departures.length) this.flush();
  }

  flush(): void {
    if (this.#length > 0)
      this.#channel.send(GatewayFrame.Departed, 0, this.#departures.subarray(0, this.#length));
    this.#length = 0;
  }
}
