/** Tracks pending calls to the egress process's services. */

import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { EgressFrame } from '../protocol.ts';

export interface CallOptions {
  /** Includes the wait for a process that is starting. */
  readonly timeoutMs: number;
  /** The request body, at most 2 MiB. */
  readonly body?: Uint8Array | undefined;
}

interface OpenCall extends PromiseWithResolvers<unknown> {
  /** Undefined once the call is sent. */
  unsent: readonly Uint8Array[] | undefined;
}

type Channel = Pick<FrameChannel, 'send'>;

/** Each call is sent to one process only. The caller decides whether to retry. */
export class Calls {
  readonly #open = new Map<number, OpenCall>();
  #lastId = 0;

  /** @param channel undefined if no process is ready, in which case the call waits for `sendWaiting` */
  async call(
    channel: Channel | undefined,
    method: string,
    request: object,
    { timeoutMs, body = new Uint8Array(0) }: CallOptions,
  ): Promise<unknown> {
    const id = (this.#lastId + 1) >>> 0;
    this.#lastId = id;
    const unsent = [Buffer.from(`${JSON.stringify([method, request])}\n`), body];
    const call = { ...Promise.withResolvers<unknown>(), unsent };
    const limit = setTimeout(() => this.fail(id, 'the egress process did not respond in time'), timeoutMs);
    this.#open.set(id, call);
    try {
      if (channel !== undefined) this.sendWaiting(channel);
      return await call.promise;
    } finally {
      clearTimeout(limit);
      this.#open.delete(id);
    }
  }

  sendWaiting(channel: Channel): void {
    for (const [id, call] of this.#open) {
      const parts = call.unsent;
      call.unsent = undefined;
      if (parts !== undefined) channel.send(EgressFrame.Call, id, ...parts);
    }
  }

  answer(id: number, payload: Buffer): void {
    this.#open.get(id)?.resolve(JSON.parse(payload.toString('utf8')));
  }

  fail(id: number, why: string): void {
    this.#open.get(id)?.reject(new Error(why));
  }

  failSent(why: string): void {
    for (const [id, { unsent }] of this.#open) if (unsent === undefined) this.fail(id, why);
  }

  failAll(why: string): void {
    for (const id of this.#open.keys()) this.fail(id, why);
  }
}
