/** A broker's local replica: the shared tables in its SQLite file, and the journal records that produced them. */

import { randomBytes } from 'node:crypto';
import { StateError, type StateStore } from '../sqlite/database.ts';
import { createTriggers, dropTriggers } from '../sqlite/shared-triggers.ts';
import { CertificateRows } from '../tables/certificate-rows.ts';
import { FormatRows } from '../tables/format-rows.ts';
import { UnsentCertificateRows } from '../tables/unsent-certificate-rows.ts';
import { type Call, decodeCall, isCallOf } from './call.ts';
import { nextRoot, type Position, recordId, type StoredRecord } from './journal.ts';
import { LOCAL_TABLES, SHARED_PORTS } from './ports.ts';

/** The broker's persisted knowledge of the database. */
export interface ReplicaMetadata {
  /** The cluster's name, a space, and a random id generated at its founding. */
  readonly cluster: string;
  /** Empty until the first epoch is seen. */
  readonly epoch: string;
  /** True during rollback recovery: the database may have lost records, and not all peers have reported theirs. */
  readonly isInDoubt: boolean;
  /** True if that recovery follows a failover in a cluster that has switched over, so that a majority may end it. */
  readonly isFailover: boolean;
  /** True if it follows only a change of the table's path in such a cluster, and this broker found no record missing. */
  readonly isVacuum: boolean;
  /** The number of a heartbeat that the database has acknowledged. */
  readonly beat: number;
  /** When the replica was last known to be current, in Unix milliseconds. */
  readonly freshAt: number;
}

/** The result or error of a call, which is the same on every broker. */
export type Outcome = { readonly value: unknown } | { readonly error: unknown };

/** How a replica makes up for the records that it gives up. Calls are encoded. */
export interface Abandonment {
  /** Sent before the calls in the outbox, which are newer. */
  readonly resent: readonly string[];
  /** Sent last, because they release what waits for this broker. */
  readonly endings: readonly string[];
  readonly rewindLocalTables: () => void;
}

/** Values of `cluster_copy.in_doubt`, beside 0 and 1. */
const AFTER_FAILOVER = 2;
const AFTER_VACUUM = 3;
/**
 * A standalone broker updates only its local drains, holds and login ledger, so these would be stale in a later cluster.
 * Without them, it publishes the local ones to that cluster.
 */
const CLUSTER_TOKEN_TABLES = ['login_turn', 'token_out', 'pin_plan', 'token_followed'];
/** TOOBIG, CONSTRAINT, MISMATCH and RANGE depend only on parameters and rows (sqlite.org/rescode.html). */
const DETERMINISTIC_ERRORS = [18, 19, 20, 25];

export class Replica {
  readonly store: StateStore;
  readonly #ports: ReadonlyMap<string, object>;

  constructor(store: StateStore) {
    this.store = store;
    this.#ports = new Map(Object.entries(SHARED_PORTS).map(([name, { Rows }]) => [name, new Rows(store)]));
  }

  /** Returns undefined if the state does not belong to a cluster. */
  remembered(): ReplicaMetadata | undefined {
    const row = this.store
      .sql('SELECT cluster, epoch, in_doubt AS doubt, beat, fresh_at AS freshAt FROM cluster_copy')
      .get() as
      | (Omit<ReplicaMetadata, 'isInDoubt' | 'isFailover' | 'isVacuum'> & { readonly doubt: number })
      | undefined;
    if (row === undefined) return undefined;
    const { doubt, ...rest } = row;
    return {
      ...rest,
      isInDoubt: doubt !== 0,
      isFailover: doubt === AFTER_FAILOVER,
      isVacuum: doubt === AFTER_VACUUM,
    };
  }

  remember(metadata: ReplicaMetadata): void {
    const { cluster, epoch, beat, freshAt } = metadata;
    this.store
      .sql('REPLACE INTO cluster_copy VALUES (1, ?, ?, ?, ?, ?)')
      .run(cluster, epoch, storedDoubt(metadata), beat, Math.floor(freshAt));
  }

  /** Makes the current state version 0 of a new cluster. */
  found(name: string): void {
    const start = { version: 0, root: randomBytes(32).toString('hex') };
    this.store.transaction(() => this.beginAt(`${name} ${randomBytes(16).toString('hex')}`, start));
  }

  /** Restarts the local journal here. Call it in a transaction, once the shared tables match the position. */
  beginAt(cluster: string, { version, root }: Position): void {
    this.store.sql('DELETE FROM cluster_record').run();
    this.store.sql("INSERT INTO cluster_record VALUES (?, ?, '', x'', x'')").run(version, root);
    this.remember({
      cluster,
      epoch: '',
      isInDoubt: false,
      isFailover: false,
      isVacuum: false,
      beat: 0,
      freshAt: 0,
    });
    this.protect();
  }

  /** Installs triggers so that only journal records can change shared tables, not log recovery or external tools. */
  protect(): void {
    this.store.transaction(() => {
      for (const sql of this.sharedTables().flatMap(createTriggers)) this.store.sql(sql).run();
    });
  }

  /**
   * Converts the replica to a standalone state, and applies the contents of the outboxes locally. The members stay
   * until `EarlierMemberRows.record`.
   */
  leave(): void {
    this.store.transaction(() => {
      for (const sql of this.sharedTables().flatMap(dropTriggers)) this.store.sql(sql).run();
      // Add the certificates first, because a pending call may revoke them.
      const issued = new UnsentCertificateRows(this.store);
      new CertificateRows(this.store).add(
        issued.first(Number.MAX_SAFE_INTEGER).map(({ certificate }) => certificate),
      );
      issued.dropUpTo(Number.MAX_SAFE_INTEGER);
      for (const call of this.unsent()) this.run(decodeCall(call));
      for (const table of ['copy', 'record', 'unsent']) {
        this.store.sql(`DELETE FROM cluster_${table}`).run();
      }
      for (const table of CLUSTER_TOKEN_TABLES) this.store.sql(`DELETE FROM ${table}`).run();
      if (!this.store.isSwitchedOver) return;
      for (const table of ['absence', 'absence_audited', 'rejoin']) {
        this.store.sql(`DELETE FROM cluster_${table}`).run();
      }
    });
  }

  sharedTables(): readonly string[] {
    return this.#tables().filter((name) => !Object.hasOwn(LOCAL_TABLES, name));
  }

  localTables(): readonly string[] {
    return this.#tables().filter((name) => Object.hasOwn(LOCAL_TABLES, name));
  }

  #tables(): readonly string[] {
    return this.store
      .sql("SELECT name FROM main.sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite_%'")
      .all()
      .map(({ name }) => String(name));
  }

  get position(): Position {
    return this.#end('DESC');
  }

  /** The oldest position after which all records are stored locally. */
  get base(): Position {
    return this.#end('ASC');
  }

  #end(order: 'ASC' | 'DESC'): Position {
    const row = this.store
      .sql(`SELECT version, root FROM cluster_record ORDER BY version ${order} LIMIT 1`)
      .get();
    if (row === undefined) throw new StateError('this state does not belong to a cluster');
    return { version: Number(row['version']), root: String(row['root']) };
  }

  rootAt(version: number): string | undefined {
    const row = this.store.sql('SELECT root FROM cluster_record WHERE version = ?').get(version);
    return row && String(row['root']);
  }

  /** True if the position is part of this replica's history, or too old to tell. */
  contains({ version, root }: Position): boolean {
    return version < this.base.version || this.rootAt(version) === root;
  }

  recordsAfter(version: number, limit: number): readonly StoredRecord[] {
    return this.store
      .sql(
        'SELECT version, origin, body, signature FROM cluster_record WHERE version > ? ORDER BY version LIMIT ?',
      )
      .all(version, limit) as unknown as StoredRecord[];
  }

  /** Deletes the records before `version`, which becomes the base. */
  prune(version: number): void {
    this.store
      .sql('DELETE FROM cluster_record WHERE version < ?')
      .run(Math.min(version, this.position.version));
  }

  /** Returns the sequence number of this origin's last effective record, or 0 if it has none. */
  numberOf(origin: string): number {
    return Number(
      this.store.sql('SELECT number FROM cluster_origin WHERE origin = ?').get(origin)?.['number'] ?? 0,
    );
  }

  /** Returns the origins of all brokers that have appended a record. */
  authors(): readonly string[] {
    return this.store
      .sql('SELECT origin FROM cluster_origin ORDER BY origin')
      .all()
      .map(({ origin }) => String(origin));
  }

  /** The last version of a history that this broker gave up to rejoin the cluster, or 0. */
  get abandonedVersion(): number {
    if (!this.store.isSwitchedOver) return 0;
    return Number(this.store.sql('SELECT version FROM cluster_rejoin').get()?.['version'] ?? 0);
  }

  /** Call it before `beginAt`, in one transaction. */
  abandonHistory({ resent, endings, rewindLocalTables }: Abandonment): void {
    rewindLocalTables();
    this.store.sql('REPLACE INTO cluster_rejoin VALUES (1, ?)').run(this.position.version);
    const newer = this.unsent();
    this.store.sql('DELETE FROM cluster_unsent').run();
    for (const call of [...resent, ...newer, ...endings]) this.keepUnsent(call);
  }

  /** Stores the next record without applying it. The caller opens a transaction. */
  append(record: StoredRecord): void {
    const { version, origin, body, signature } = record;
    this.store
      .sql('INSERT INTO cluster_record VALUES (?, ?, ?, ?, ?)')
      .run(version, nextRoot(this.position.root, recordId(record)), origin, body, signature);
  }

  /**
   * Stores and applies the next record. The caller opens a transaction, and has verified the signature and basis.
   * Returns undefined for an abandoned record, whose `number` is not above its origin's last one.
   * @param refusalOf returns the outcome of a call that must not run. It must be the same on every broker.
   * @throws on a local storage error, which is not an outcome because other brokers would not get it
   */
  apply(
    record: StoredRecord,
    number: number,
    calls: readonly Call[],
    refusalOf: (call: Call) => Error | undefined,
  ): readonly Outcome[] | undefined {
    this.append(record);
    if (number <= this.numberOf(record.origin)) return undefined;
    const outcomes = this.store.applying(() => {
      this.store.sql('REPLACE INTO cluster_origin VALUES (?, ?)').run(record.origin, number);
      return calls.map((call) => this.#outcomeOf(call, refusalOf));
    });
    if (calls.some((call) => isCallOf(call, FormatRows, 'switchOver'))) this.protect();
    return outcomes;
  }

  #outcomeOf(call: Call, refusalOf: (call: Call) => Error | undefined): Outcome {
    try {
      const refusal = refusalOf(call);
      return refusal === undefined
        ? { value: this.store.transaction(() => this.run(call)) }
        : { error: refusal };
    } catch (error) {
      if (isLocalError(error)) throw error;
      return { error };
    }
  }

  /** Runs a call on the local replica only. */
  run({ port, method, parameters }: Call): unknown {
    const rows = this.#ports.get(port) as Record<string, (...parameters: readonly unknown[]) => unknown>;
    return rows[method]!(...parameters);
  }

  /** Returns the outbox: encoded restrictions that may not be in the journal yet, oldest first. */
  unsent(): readonly string[] {
    return this.store
      .sql('SELECT call FROM cluster_unsent ORDER BY place')
      .all()
      .map(({ call }) => String(call));
  }

  keepUnsent(call: string): void {
    this.store.sql('INSERT INTO cluster_unsent (call) VALUES (?) ON CONFLICT DO NOTHING').run(call);
  }

  dropUnsent(call: string): void {
    this.store.sql('DELETE FROM cluster_unsent WHERE call = ?').run(call);
  }
}

function storedDoubt({ isInDoubt, isFailover, isVacuum }: ReplicaMetadata): number {
  if (!isInDoubt) return 0;
  if (isFailover) return AFTER_FAILOVER;
  return isVacuum ? AFTER_VACUUM : 1;
}

/** True for errors such as a full disk, and false for a constraint violation or the method's own error. */
function isLocalError(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const { errcode } = error as { readonly errcode?: number };
  return errcode === undefined ? isLocalError(error.cause) : !DETERMINISTIC_ERRORS.includes(errcode & 0xff);
}
