/** Provides asynchronous access to tables that may be replicated across a cluster. */

import { isDiskFull } from '../../common/errors/disk-full.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { RowsClass, StateStore } from './database.ts';

/**
 * The methods of a rows class, made asynchronous. Callers must not assume that a result arrives in the same event loop
 * turn, in order, or at all.
 *
 * Each method is atomic: no other broker can act between its checks and its writes. A rejected call may still have
 * taken effect, because a response can be lost. `test/conformance/state` tests every store against this contract.
 */
export type Port<T> = {
  readonly [K in keyof T]: T[K] extends (...parameters: infer P) => infer R
    ? (...parameters: P) => Promise<Awaited<R>>
    : never;
};

/** True if a write that was rejected with `error` may have taken effect. A `Failure` declares that itself. */
export function isUnacknowledged(error: unknown): boolean {
  if (error instanceof Failure) return error.isUnacknowledged;
  return !isDiskFull(error);
}

/** Wraps a synchronous local rows object as a port. */
export function asPort<T extends object>(rows: T): Port<T> {
  return new Proxy(rows, {
    get(target, name) {
      const method: unknown = Reflect.get(target, name, target);
      if (typeof method !== 'function') return method;
      return async (...parameters: readonly unknown[]): Promise<unknown> =>
        Reflect.apply(method, target, parameters);
    },
  }) as Port<T>;
}

/**
 * Returns a port that runs locally on a standalone broker, and as `SHARED_PORTS` specifies in a cluster. It decides on
 * each call, because during an upgrade the new broker creates its ports before it joins the cluster.
 */
export function portOf<T extends object>(Rows: RowsClass<T>, store: StateStore): Port<T> {
  return new Proxy(new Rows(store), {
    get(rows, name) {
      const method: unknown = Reflect.get(rows, name, rows);
      if (typeof method !== 'function') return method;
      return async (...parameters: readonly unknown[]): Promise<unknown> =>
        store.sharing === undefined
          ? Reflect.apply(method, rows, parameters)
          : store.sharing.call(Rows, String(name), parameters);
    },
  }) as Port<T>;
}
