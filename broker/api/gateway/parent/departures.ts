/** The traces of requests that the broker has answered, until their gateway says when the answers left it. */

import { readMoment } from '../../../../hsm-adapters/processes/shared-clock.ts';
import type { RequestTrace } from '../../../common/telemetry/traces/request-trace.ts';
import { DEPARTURE_BYTES } from '../protocol.ts';
import { ProtocolError } from './listener-process.ts';

/** Beyond, traces end without the gateway's word: an honest one that is so far behind has other troubles. */
const MAX_AWAITED = 4_096;

/** Every trace that is handed in ends once, whatever the gateway says or leaves unsaid. */
export class Departures {
  readonly #awaited = new Map<number, RequestTrace>();

  /** The answer to request `id` is on its way to the gateway. */
  await(id: number, trace: RequestTrace): void {
    if (!trace.answered()) return;
    this.end(id);
    if (this.#awaited.size < MAX_AWAITED) this.#awaited.set(id, trace);
    else trace.departed();
  }

  /** A Departed frame. It also names requests that are not traced. @throws ProtocolError */
  told(payload: Buffer): void {
    if (payload.length % DEPARTURE_BYTES !== 0) throw new ProtocolError('departures are malformed');
    for (let at = 0; at < payload.length; at += DEPARTURE_BYTES)
      this.end(payload.readUInt32BE(at), readMoment(payload, at + 4));
  }

  end(id: number, at?: number): void {
    const trace = this.#awaited.get(id);
    if (trace === undefined) return;
    this.#awaited.delete(id);
    trace.departed(at);
  }

  endAll(): void {
    for (const id of this.#awaited.keys()) this.end(id);
  }
}
