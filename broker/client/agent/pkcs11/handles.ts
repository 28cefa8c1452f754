/** Numbers the token's objects. */

import type { TokenObject } from './objects.ts';

/** Handles are shared by all connections, so they survive a fork. They never expire: the broker decides each use. */
export class Handles {
  readonly #handles = new Map<string, number>();
  readonly #objects = new Map<number, TokenObject>();

  get(handle: number): TokenObject | undefined {
    return this.#objects.get(handle);
  }

  readonly register = (object: TokenObject): number => {
    const handle = this.#handles.get(object.identity) ?? this.#handles.size + 1;
    this.#handles.set(object.identity, handle);
    this.#objects.set(handle, object);
    return handle;
  };

  /** No other object ever gets the handle. */
  remove(handle: number): void {
    this.#objects.delete(handle);
  }
}
