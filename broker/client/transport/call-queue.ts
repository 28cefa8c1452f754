/** Paces one client's unary calls, so that a burst does not miss its deadline as a whole. */

import { clientClosed, type Route, type Routes } from './connection.ts';
import type { CallContext } from './retry.ts';
import type { Slots } from './slots.ts';

/** A delegated client has its own queue, which shares the slots of the connection's owner. */
export class CallQueue {
  readonly #slots: Slots;
  readonly #owner: CallQueue | undefined;
  /** The calls that had to wait and have no route yet, including those of delegated clients. */
  #queued = 0;
  #onEmpty: (() => void) | undefined;

  constructor(slots: Slots, owner?: CallQueue) {
    this.#slots = slots;
    this.#owner = owner;
  }

  forSubject(): CallQueue {
    return new CallQueue(this.#slots, this.#owner ?? this);
  }

  /** @throws LastmileError CLIENT_CLOSED */
  assertOpen(): void {
    if (this.#onEmpty !== undefined) throw clientClosed();
    this.#owner?.assertOpen();
  }

  /** Returns a route and takes a slot, which the caller must `release`. Errors have `performed: no`. */
  async acquire(routes: Routes, context: CallContext): Promise<Route> {
    let route = this.#slots.tryTake() ? await this.#routeWithSlot(routes, context) : undefined;
    if (route !== undefined) return route;
    this.#count(1);
    try {
      while (route === undefined) {
        if (!this.#slots.tryTake()) await this.#slots.wait(context);
        route = await this.#routeWithSlot(routes, context);
      }
      return route;
    } finally {
      this.#count(-1);
    }
  }

  release(answeredInMs?: number): void {
    this.#slots.release(answeredInMs);
  }

  /** Counts `work` as queued until it ends. @throws LastmileError CLIENT_CLOSED */
  async hold<T>(work: () => Promise<T>): Promise<T> {
    this.assertOpen();
    this.#count(1);
    try {
      return await work();
    } finally {
      this.#count(-1);
    }
  }

  /** Refuses new calls. Calls `onEmpty` once the queued ones are in flight, so that they finish too. */
  close(onEmpty: () => void): void {
    this.#onEmpty = onEmpty;
    if (this.#queued === 0) onEmpty();
  }

  /**
   * The caller has a slot. It gives that up during an attestation, because the source of evidence may be slow or call
   * this client itself. Returns undefined if no slot is free afterwards.
   */
  async #routeWithSlot(routes: Routes, context: CallContext): Promise<Route | undefined> {
    let hasSlot = true;
    const giveUp = (): void => {
      if (hasSlot) this.#slots.release();
      hasSlot = false;
    };
    let route: Route;
    try {
      route = await routes.acquire(context, giveUp);
    } catch (error) {
      giveUp();
      throw error;
    }
    if (hasSlot || this.#slots.tryTake()) return route;
    // The route may be out of date when the call's turn comes.
    route.channel.release();
    return undefined;
  }

  #count(change: number): void {
    this.#queued += change;
    if (this.#queued === 0) this.#onEmpty?.();
    if (this.#owner !== undefined) this.#owner.#count(change);
  }
}
