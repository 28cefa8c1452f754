/** Defines how a kind of record is declared. `namespaces.ts` has the declarations. */

import type { BearerRow } from '../tables/bearer-rows.ts';

/** How the members of a cluster agree on a record. */
export type WriteMode =
  /** Any member may write it, even without the database. Writers of one key must agree on its value. */
  | 'insert'
  /** The first value wins in the whole cluster, so a write needs the database. */
  | 'claim';

/**
 * A kind of record. `Key` identifies one record, and `Scope` a group that can be listed. A read returns `Value`, so a
 * field of the key that is stored as a hash cannot be read back.
 */
export interface Namespace<Key, Value, Scope, Mode extends WriteMode> {
  /** Begins the `digest` of every row. A slash follows it, which no bearer token's digest contains. */
  readonly prefix: string;
  readonly write: Mode;
  /** `permanent`, or when the record expires, in Unix milliseconds. Reads return it until it is pruned. */
  readonly lifetime: 'permanent' | ((value: Value) => number);
  /** Set if attestation entries carry the records. Recovery reports a missing record under this name. */
  readonly recoveredAs?: 'actor' | 'renewal';
  /** The order of the columns in a replicated call, if a release wrote them in another order than the table's. */
  readonly columnOrder?: readonly (keyof BearerRow)[];
  /** Returns the segments after the prefix. Only the last one may contain a slash. */
  path(key: Key): readonly string[];
  /** Returns the first segments of the paths in the scope. */
  scope(scope: Scope): readonly string[];
  /** Two claims conflict if their holders differ. */
  encode(value: Value): { readonly holder: string; readonly at?: number };
  decode(row: BearerRow): Value;
}
