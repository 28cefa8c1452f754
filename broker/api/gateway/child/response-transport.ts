/** Wraps a call's response path to count the calls that the gateway sheds and to attach reasons to health checks. */

import { Metadata, type ServerInterceptingCallInterface } from '@grpc/grpc-js';
import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import type { Method } from '../../../base/methods.ts';
import { GatewayFrame, type ShedReason } from '../protocol.ts';

export type Transport = Pick<
  ServerInterceptingCallInterface,
  'startRead' | 'sendMetadata' | 'sendMessage' | 'sendStatus'
>;
type Status = Parameters<Transport['sendStatus']>[0] & { readonly shedAs?: ShedReason | undefined };

/** The size of a HealthCheckResponse: one field tag and the status. */
const HEALTH_RESPONSE_BYTES = 2;

/** Counts calls that the gateway rejected before they reached the broker. Under overload these are the majority. */
export class ShedCalls {
  readonly #channel: Pick<FrameChannel, 'send'>;
  /** Keyed by the Shed frame's payload, as Latin-1. */
  readonly #counts = new Map<string, number>();

  constructor(channel: Pick<FrameChannel, 'send'>) {
    this.#channel = channel;
  }

  count({ number }: Method, reason: ShedReason): void {
    const key = String.fromCharCode(number) + reason;
    this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1);
  }

  /** Reports the counts to the broker in one frame per method and reason. */
  flush(): void {
    for (const [key, count] of this.#counts)
      this.#channel.send(GatewayFrame.Shed, count, Buffer.from(key, 'latin1'));
    this.#counts.clear();
  }
}

export class ResponseTransport implements Transport {
  readonly #call: Transport;
  readonly #method: Method;
  readonly #shed: ShedCalls;
  #trailers: Metadata | undefined;
  #hasEnded = false;

  constructor(call: Transport, method: Method, shed: ShedCalls) {
    this.#call = call;
    this.#method = method;
    this.#shed = shed;
  }

  startRead(): void {
    this.#call.startRead();
  }

  sendMetadata(metadata: Metadata): void {
    this.#call.sendMetadata(metadata);
  }

  sendMessage(payload: Buffer, written: () => void): void {
    const hasReasons = this.#method.service === 'Health' && payload.length > HEALTH_RESPONSE_BYTES;
    if (hasReasons) {
      this.#trailers = new Metadata();
      this.#trailers.set('lastmile-not-serving', payload.toString('latin1', HEALTH_RESPONSE_BYTES));
    }
    this.#call.sendMessage(hasReasons ? payload.subarray(0, HEALTH_RESPONSE_BYTES) : payload, written);
  }

  sendStatus(status: Status): void {
    if (status.shedAs !== undefined && !this.#hasEnded && this.#method.service !== 'Health')
      this.#shed.count(this.#method, status.shedAs);
    this.#hasEnded = true;
    this.#call.sendStatus(this.#trailers === undefined ? status : { ...status, metadata: this.#trailers });
  }
}
