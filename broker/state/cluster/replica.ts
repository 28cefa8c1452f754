/** A broker's copy of what its cluster shares: the shared tables of its own file, and the records that made them what they are. */

import { randomBytes } from 'node:crypto';
import { StateError, type StateStore } from '../sqlite/database.ts';
import { CertificateRows } from '../tables/certificate-rows.ts';
import { RequestRows } from '../tables/request-rows.ts';
import { UnsentCertificateRows } from '../tables/unsent-certificate-rows.ts';
import { type Call, decodeCall } from './call.ts';
import { nextRoot, type Position, recordId, type StoredRecord } from './journal.ts';
import { OWN_TABLES, SHARED_PORTS } from './ports.ts';

/** What a broker remembers of the database. */
export interface Remembered {
  /** Its name, a space, and a random id from its founding. */
  readonly cluster: string;
  /** Empty: none was seen yet. */
  readonly epoch: string;
  /** The database may have lost something, and not every broker has said since what it has. */
  readonly isInDoubt: boolean;
  /** Of a heartbeat that the database has taken. */
  readonly beat: number;
  /** When the copy was known to lack nothing: milliseconds of the Unix epoch. */
  readonly freshAt: number;
}

/** What a call has returned or thrown: the same at every broker. */
export type Outcome = { readonly value: unknown } | { readonly error: unknown };

const EVENTS = ['INSERT', 'UPDATE', 'DELETE'] as const;
/** What comes of a step's parameters and the rows: TOOBIG, CONSTRAINT, MISMATCH and RANGE of sqlite.org/rescode.html. */
const OF_THE_STEP = [18, 19, 20, 25];

export class Replica {
  readonly store: StateStore;
  readonly #ports: ReadonlyMap<string, object>;

  constructor(store: StateStore) {
    this.store = store;
    this.#ports = new Map(Object.entries(SHARED_PORTS).map(([name, { Rows }]) => [name, new Rows(store)]));
  }

  /** Undefined: this state is of no cluster. */
  remembered(): Remembered | undefined {
    const row = this.store
      .sql('SELECT cluster, epoch, in_doubt AS isInDoubt, beat, fresh_at AS freshAt FROM cluster_copy')
      .get() as (Omit<Remembered, 'isInDoubt'> & { readonly isInDoubt: number }) | undefined;
    return row && { ...row, isInDoubt: row.isInDoubt !== 0 };
  }

  remember({ cluster, epoch, isInDoubt, beat, freshAt }: Remembered): void {
    this.store
      .sql('REPLACE INTO cluster_copy VALUES (1, ?, ?, ?, ?, ?)')
      .run(cluster, epoch, Number(isInDoubt), beat, Math.floor(freshAt));
  }

  /** What this state has becomes version 0 of a new cluster. */
  found(name: string): void {
    this.store.transaction(() => {
      new RequestRows(this.store).secret();
      this.beginAt(`${name} ${randomBytes(16).toString('hex')}`, {
        version: 0,
        root: randomBytes(32).toString('hex'),
      });
    });
  }

  /** Within a transaction, once the shared tables are those of this position. */
  beginAt(cluster: string, { version, root }: Position): void {
    this.store.sql('DELETE FROM cluster_record').run();
    this.store.sql("INSERT INTO cluster_record VALUES (?, ?, '', x'', x'')").run(version, root);
    this.remember({ cluster, epoch: '', isInDoubt: false, beat: 0, freshAt: 0 });
    this.protect();
  }

  /** From now on nothing changes a shared table but a record: not a replay of the log, and not a tool that opens the file. */
  protect(): void {
    this.store.transaction(() => {
      for (const table of this.sharedTables())
        for (const event of EVENTS)
          this.store
            .sql(
              `CREATE TRIGGER IF NOT EXISTS shared_${event}_${table} AFTER ${event} ON ${table} WHEN NOT is_applying()
               BEGIN SELECT raise(ABORT, '${table} is shared with other brokers: only their journal changes it'); END`,
            )
            .run();
    });
  }

  /** The state goes on by itself with what it has. What was not sent is done here. */
  leave(): void {
    this.store.transaction(() => {
      for (const table of this.sharedTables())
        for (const event of EVENTS) this.store.sql(`DROP TRIGGER IF EXISTS shared_${event}_${table}`).run();
      // First: one of the calls may revoke them.
      const issued = new UnsentCertificateRows(this.store);
      new CertificateRows(this.store).add(
        issued.first(Number.MAX_SAFE_INTEGER).map(({ certificate }) => certificate),
      );
      issued.dropUpTo(Number.MAX_SAFE_INTEGER);
      for (const call of this.unsent()) this.run(decodeCall(call));
      for (const table of ['copy', 'record', 'origin', 'unsent'])
        this.store.sql(`DELETE FROM cluster_${table}`).run();
    });
  }

  sharedTables(): readonly string[] {
    return this.store
      .sql("SELECT name FROM main.sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite_%'")
      .all()
      .map(({ name }) => String(name))
      .filter((name) => !Object.hasOwn(OWN_TABLES, name));
  }

  get position(): Position {
    return this.#end('DESC');
  }

  /** The oldest position from which on it has the records. */
  get base(): Position {
    return this.#end('ASC');
  }

  #end(order: 'ASC' | 'DESC'): Position {
    const row = this.store
      .sql(`SELECT version, root FROM cluster_record ORDER BY version ${order} LIMIT 1`)
      .get();
    if (row === undefined) throw new StateError('this state is of no cluster');
    return { version: Number(row['version']), root: String(row['root']) };
  }

  rootAt(version: number): string | undefined {
    const row = this.store.sql('SELECT root FROM cluster_record WHERE version = ?').get(version);
    return row && String(row['root']);
  }

  recordsAfter(version: number, limit: number): readonly StoredRecord[] {
    return this.store
      .sql(
        'SELECT version, origin, body, signature FROM cluster_record WHERE version > ? ORDER BY version LIMIT ?',
      )
      .all(version, limit) as unknown as StoredRecord[];
  }

  /** Makes this version the base. */
  prune(version: number): void {
    this.store
      .sql('DELETE FROM cluster_record WHERE version < ?')
      .run(Math.min(version, this.position.version));
  }

  /** Of the last record of this origin that counted; 0: it has sent none. */
  numberOf(origin: string): number {
    return Number(
      this.store.sql('SELECT number FROM cluster_origin WHERE origin = ?').get(origin)?.['number'] ?? 0,
    );
  }

  /**
   * Within a transaction: takes the next record, whose signature and basis were checked.
   *
   * @param number among those of its origin. One that is not above the last does nothing: its broker had given it up
   * @returns an outcome for each call; undefined: it did nothing
   * @throws when the file cannot be written: no other broker would have come to that
   */
  apply(record: StoredRecord, number: number, calls: readonly Call[]): readonly Outcome[] | undefined {
    const { version, origin, body, signature } = record;
    this.store
      .sql('INSERT INTO cluster_record VALUES (?, ?, ?, ?, ?)')
      .run(version, nextRoot(this.position.root, recordId(record)), origin, body, signature);
    if (number <= this.numberOf(origin)) return undefined;
    return this.store.applying(() => {
      this.store.sql('REPLACE INTO cluster_origin VALUES (?, ?)').run(origin, number);
      return calls.map((call) => {
        try {
          return { value: this.store.transaction(() => this.run(call)) };
        } catch (error) {
          if (isOfThisMachine(error)) throw error;
          return { error };
        }
      });
    });
  }

  /** On this copy alone. */
  run({ port, method, parameters }: Call): unknown {
    const rows = this.#ports.get(port) as Record<string, (...parameters: readonly unknown[]) => unknown>;
    return rows[method]!(...parameters);
  }

  /** Restrictions that the journal may lack, the oldest first, as `encodeCall` writes them. */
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

/** A full disk, say; unlike a constraint that is broken, or what the method throws itself. */
function isOfThisMachine(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const { errcode } = error as { readonly errcode?: number };
  return errcode === undefined ? isOfThisMachine(error.cause) : !OF_THE_STEP.includes(errcode & 0xff);
}
