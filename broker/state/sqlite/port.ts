/** The way to tables that several brokers may share. */

import type { RowsClass, StateStore } from './database.ts';

/**
 * A port of what several brokers share: the methods of a rows class, answered with promises. Whoever asks
 * through one may not rest on the answer coming in the same turn of the event loop, in order, or at all.
 *
 * A method is one step of the store: what it checks and what it changes cannot be separated by another broker. When it
 * rejects, it may be done all the same, for an answer can get lost. `test/conformance/state` holds every store to this.
 */
export type Port<T> = {
  readonly [K in keyof T]: T[K] extends (...parameters: infer P) => infer R
    ? (...parameters: P) => Promise<Awaited<R>>
    : never;
};

/** Tables of the broker's own file, which answer at once, behind their port. */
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
 * The port of these tables: of the broker's own file, or of what its cluster shares (`SHARED_PORTS` says how each method
 * is). Which of the two is looked at with each call: the new broker of an upgrade has its ports before it has its cluster.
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
