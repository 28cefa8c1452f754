/** Calls of the courier's services that have no answer yet. */

import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { CourierFrame } from '../protocol.ts';

export interface CallOptions {
  /** Includes the wait for a process that is starting. */
  readonly timeoutMs: number;
  /** Bytes that go with the request, 2 MiB at most. */
  readonly body?: Uint8Array | undefined;
}

interface OpenCall extends PromiseWithResolvers<unknown> {
  /** Undefined once it was sent. */
  unsent: readonly Uint8Array[] | undefined;
}

type Channel = Pick<FrameChannel, 'send'>;

/** A call is sent to one process only: whether to repeat it is the caller's decision. */
export class Calls {
  readonly #open = new Map<number, OpenCall>();
  #lastId = 0;

  /** @param channel undefined: no process is ready, and the call waits for `sendWaiting` */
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
    const limit = setTimeout(() => this.fail(id, 'the courier did not answer in time'), timeoutMs);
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
      if (parts !== undefined) channel.send(CourierFrame.Call, id, ...parts);
    }
  }

  /** @throws SyntaxError when the answer is not JSON */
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
