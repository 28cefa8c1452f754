/**
 * Stores small records that never change, each in a namespace of `namespaces.ts`.
 *
 * The records are rows of the bearer table, with a path in place of a token's digest. Older brokers replicate, recover
 * and prune such rows without reading them, so a new namespace prevents neither a mixed cluster nor a rollback.
 */

import { hash } from 'node:crypto';
import { type Call, callOf } from '../cluster/call.ts';
import type { StateStore } from '../sqlite/database.ts';
import { type Port, portOf } from '../sqlite/port.ts';
import { type BearerRow, BearerRows } from '../tables/bearer-rows.ts';
import type { Namespace, WriteMode } from './namespace.ts';

/** A record as an attestation entry carries it in `bound`, from which recovery restores it. Do not read its members. */
export type LoggedRecord = Readonly<Record<string, string | number>>;

const END_OF_TIME = Number.MAX_SAFE_INTEGER;

/** Reads use the local replica: in a cluster, catch up first if they must be current. Writes are durable. */
export class RecordStore {
  readonly #replica: BearerRows;
  readonly #port: Port<BearerRows>;

  constructor(store: StateStore) {
    this.#replica = new BearerRows(store);
    this.#port = portOf(BearerRows, store);
  }

  get<K, V, S>(namespace: Namespace<K, V, S, WriteMode>, key: NoInfer<K>): V | undefined {
    const row = this.#replica.last(joinPath(namespace.prefix, namespace.path(key)));
    return row && namespace.decode(row);
  }

  /** Returns the records in the scope, in the order of their paths. */
  list<K, V, S>(namespace: Namespace<K, V, S, WriteMode>, scope: NoInfer<S>): V[] {
    return this.#rowsIn(namespace, scope).map((row) => namespace.decode(row));
  }

  /** Returns a digest that changes whenever the scope gains or loses a record. It may be stored. */
  fingerprint<K, V, S>(namespace: Namespace<K, V, S, WriteMode>, scope: NoInfer<S>): string {
    const paths = this.#rowsIn(namespace, scope).map(({ digest }) => digest);
    return hash('sha256', paths.join());
  }

  /**
   * Stores the record unless its key exists, and returns true if it did.
   * @throws Failure STATE_UNAVAILABLE without the cluster's database; the record then waits in the durable outbox
   */
  async insert<K, V, S>(namespace: Namespace<K, V, S, 'insert'>, record: NoInfer<K & V>): Promise<boolean> {
    const row = rowOf(namespace, record);
    if (this.#replica.last(row.digest) !== undefined) return false;
    return this.#port.put(row);
  }

  /**
   * Idempotent. Returns the stored record, or undefined if a conflicting claim came first, at any member. A claim does
   * not wait for an absent member's lost records, so check `Cluster.hold` if those could matter.
   * @param pruningTime also prunes some rows that expired well before it. 0 prunes none.
   */
  async claim<K, V, S>(
    namespace: Namespace<K, V, S, 'claim'>,
    record: NoInfer<K & V>,
    pruningTime = 0,
  ): Promise<{ readonly value: V; readonly logged: LoggedRecord } | undefined> {
    const { number: _, ...columns } = rowOf(namespace, record);
    const claim = { ...columns, rebindsPerHour: 0, issuedAt: END_OF_TIME };
    const [result] = await this.#port.bind([[claim]], pruningTime);
    if (result === undefined || 'refused' in result) return undefined;
    const [row] = result.rows;
    return row && { value: namespace.decode(row), logged: { ...row } };
  }

  #rowsIn<K, V, S>(namespace: Namespace<K, V, S, WriteMode>, scope: S): readonly BearerRow[] {
    return this.#replica.under(joinPath(namespace.prefix, namespace.scope(scope)));
  }
}

/** Returns an insert as data, for a journal record that must contain it together with other writes. */
export function insertCall<K, V, S>(namespace: Namespace<K, V, S, 'insert'>, record: NoInfer<K & V>): Call {
  return callOf(BearerRows, 'put', rowOf(namespace, record));
}

export function loggedRecord<K, V, S>(
  namespace: Namespace<K, V, S, 'insert'>,
  record: NoInfer<K & V>,
): LoggedRecord {
  return { ...rowOf(namespace, record) };
}

function joinPath(prefix: string, segments: readonly string[]): string {
  return [prefix, ...segments].join('/');
}

function rowOf<K, V, S>(namespace: Namespace<K, V, S, WriteMode>, record: K & V): BearerRow {
  const { prefix, lifetime, columnOrder = [] } = namespace;
  const { holder, at = 0 } = namespace.encode(record);
  const digest = joinPath(prefix, namespace.path(record));
  const expires = lifetime === 'permanent' ? END_OF_TIME : lifetime(record);
  const row = { digest, number: 0, holder, pod: '', at, expires };
  // A member keeps the position at which it first appears.
  const ordered = Object.fromEntries(columnOrder.map((column) => [column, row[column]]));
  return { ...ordered, ...row };
}
