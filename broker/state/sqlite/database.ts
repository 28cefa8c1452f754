/**
 * Opens and migrates the state database, and runs transactions on it. It is one exclusively locked SQLite file in WAL
 * mode with synchronous=FULL, so a write is durable when its method returns. The state grants nothing by itself: the
 * policy makes decisions, and the audit log records them.
 */

import { rm, writeFile } from 'node:fs/promises';
import { backup, type DatabaseSync, type StatementSync } from 'node:sqlite';
import { redactPinCommand } from '../../../hsm-adapters/pin-command-name.ts';
import { commandName } from '../../base/command-hint.ts';
import { type DatabaseIdentity, ForeignDatabaseError, headerOf } from '../../common/fs/database-identity.ts';
import { describeDatabaseError, openPrivateDatabase } from '../../common/fs/private-database.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { FIRST_USE_TABLE_NAMES, FIRST_USE_TABLES, type FirstUseTable } from './first-use-tables.ts';
import { MIGRATIONS } from './migrations.ts';
import { appliedMigrations, joinSchema, schemaNumber, splitSchema } from './schema-number.ts';
import { createTriggers, FIND_TRIGGERS } from './shared-triggers.ts';
import { SWITCH_OVER_MARKER, SWITCHED_TABLES } from './switched-schema.ts';

export class StateError extends Error {
  override readonly name = 'StateError';
}

/** The schema version to which opening migrates a state that has not switched over. */
export const STATE_SCHEMA: number = schemaNumber(MIGRATIONS.length, { isSwitchedOver: false });

/** The highest schema version that this build opens, apart from first-use tables. */
export const MAX_STATE_SCHEMA: number = schemaNumber(MIGRATIONS.length, { isSwitchedOver: true });

/** True if a state with this number has a migration or a first-use table that this build does not know. */
export function isNewerSchema(schema: number): boolean {
  const { base, newestTable } = splitSchema(schema);
  return base > MAX_STATE_SCHEMA || newestTable > FIRST_USE_TABLE_NAMES.length;
}

/**
 * Removes the arguments from stored names of PIN commands, which have the form `command:[…]`. A state can have rows
 * under both names; the more restrictive outcome wins.
 */
const RENAME_PIN_COMMANDS = `
  INSERT INTO login_attempt (token_serial, pin_reference, outcome, at, number)
    SELECT token_serial, without_arguments(pin_reference), outcome, at, number FROM login_attempt
    WHERE pin_reference <> without_arguments(pin_reference)
    ON CONFLICT DO UPDATE SET number = max(number, excluded.number),
      outcome = iif(outcome <> 'rejected' AND excluded.outcome IN ('rejected', 'unfinished'), excluded.outcome, outcome);
  DELETE FROM login_attempt WHERE pin_reference <> without_arguments(pin_reference);
  UPDATE token_pin SET old = without_arguments(old), next = without_arguments(next)
    WHERE old <> without_arguments(old) OR next <> without_arguments(next);`;

/** The application id is `LMst` in ASCII. */
const OWN: DatabaseIdentity = {
  applicationId: 0x4c4d7374,
  tables: ['key_version', 'freeze', 'login_attempt'],
};

/** The `PRAGMA application_id` of a live state, and of one in a backup (`LMbk`), which no broker opens. */
export const STATE_IDS = { live: OWN.applicationId, backup: 0x4c4d626b } as const;

const SQLITE_OK = 0;
const SQLITE_BUSY = 5;
/** Transactions are synchronous, so each attempt starts between two of them, and few meet the next. */
const MAX_COPY_ATTEMPTS = 10_000;

export type RowsClass<T extends object = object> = new (store: StateStore) => T;

/** Executes port calls in a cluster. */
export interface ReplicatedCalls {
  /** @throws Failure STATE_UNAVAILABLE, or the method's own error */
  call(Rows: RowsClass, method: string, parameters: readonly unknown[]): Promise<unknown>;
}

export class StateStore {
  /** Set while the broker is in a cluster: see `portOf`. */
  sharing: ReplicatedCalls | undefined;
  #db!: DatabaseSync;
  #isApplying = false;
  /** Cached because every poll of a cluster asks several times, and SQLite compiles a pragma each time. */
  #hasCommittedSwitchOver = false;
  readonly #statements = new Map<string, StatementSync>();

  /**
   * `as it is` skips migration, for read-only access that leaves the file usable by an older version.
   * @throws StateError if another broker has the file open, or if a newer version or another application wrote it
   */
  constructor(file: string, schema: 'brought up to date' | 'as it is' = 'brought up to date') {
    this.#open(file, schema);
  }

  #open(file: string, schema: 'brought up to date' | 'as it is'): void {
    try {
      this.#db = openPrivateDatabase(file, OWN);
    } catch (cause) {
      throw openError(file, cause);
    }
    try {
      this.#db.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;');
      // Overwrites a deleted row in its page, which costs no further write.
      this.#db.exec('PRAGMA secure_delete = FAST');
      this.#db.function('is_applying', () => Number(this.#isApplying));
      if (schema === 'brought up to date') this.applying(() => this.#migrate());
    } catch (cause) {
      this.#db.close();
      throw openError(file, cause);
    }
  }

  #migrate(): void {
    const { user_version: found } = this.#db.prepare('PRAGMA user_version').get() as { user_version: number };
    if (isNewerSchema(found)) {
      const [writer] =
        this.#db.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'written_by'").get() === undefined
          ? []
          : this.#db.prepare('SELECT version FROM written_by').all();
      throw new StateError(
        `the state was written by a newer version of Lastmile (${writer?.['version'] ?? 'version unknown'}, schema ${found}; ${VERSION} supports schema ${MAX_STATE_SCHEMA}): run that version, or restore the copy of state.db from before the upgrade; later restrictions are recovered from the audit log`,
      );
    }
    const pending = MIGRATIONS.slice(appliedMigrations(splitSchema(found).base));
    // Migrate atomically, so that the previous version can still open the file after a failure.
    if (pending.length > 0) {
      this.transaction(() => {
        for (const migration of pending) {
          if (typeof migration === 'string') this.#db.exec(migration);
          else if (this.isSwitchedOver) this.#db.exec(migration.ifSwitchedOver);
        }
        this.#recordSchema();
      });
    }
    this.#db.function('without_arguments', (name) => redactPinCommand(String(name)));
    // Also takes the exclusive lock now rather than at the first write.
    this.transaction(() => this.#db.exec(RENAME_PIN_COMMANDS));
  }

  #recordSchema(): void {
    const { isSwitchedOver } = this;
    const base = schemaNumber(MIGRATIONS.length, { isSwitchedOver });
    const newestTable = FIRST_USE_TABLE_NAMES.findLastIndex((table) => this.hasTable(table)) + 1;
    this.#db.exec(`PRAGMA user_version = ${joinSchema({ base, newestTable })}`);
    this.sql('REPLACE INTO written_by VALUES (1, ?)').run(VERSION);
  }

  /** True once the state's cluster has switched over. It stays true after the broker leaves. */
  get isSwitchedOver(): boolean {
    if (this.#hasCommittedSwitchOver) return true;
    const hasMarker = this.hasTable(SWITCH_OVER_MARKER);
    this.#hasCommittedSwitchOver = hasMarker && !this.#db.isTransaction;
    return hasMarker;
  }

  /** Adds `SWITCHED_TABLES`. Idempotent. */
  switchOver(): void {
    if (this.isSwitchedOver) return;
    this.transaction(() => {
      for (const tables of SWITCHED_TABLES) this.#db.exec(tables);
      for (const migration of MIGRATIONS) {
        if (typeof migration !== 'string') this.#db.exec(migration.ifSwitchedOver);
      }
      this.#recordSchema();
    });
  }

  hasTable(table: FirstUseTable | typeof SWITCH_OVER_MARKER): boolean {
    // `main` excludes an attached snapshot. Unlike a query of sqlite_schema, the pragma scans nothing.
    return this.sql(`PRAGMA main.table_info(${table})`).get() !== undefined;
  }

  /** Returns the first-use tables that exist now. */
  firstUseTables(): readonly FirstUseTable[] {
    return FIRST_USE_TABLE_NAMES.filter((table) => this.hasTable(table));
  }

  /** In one transaction, creates the table if it is missing, runs `write`, and drops the table if it is then empty. */
  changeTable<T>(table: FirstUseTable, write: () => T): T {
    return this.transaction(() => {
      if (!this.hasTable(table)) this.#createTable(table);
      const result = write();
      if (this.sql(`SELECT 1 FROM main.${table} LIMIT 1`).get() === undefined) this.#dropTable(table);
      return result;
    });
  }

  /** Leaves exactly these first-use tables. The caller fills the new ones in the same transaction. */
  setFirstUseTables(tables: readonly FirstUseTable[]): void {
    for (const table of this.firstUseTables()) {
      if (!tables.includes(table)) this.#dropTable(table);
    }
    for (const table of tables) {
      if (!this.hasTable(table)) this.#createTable(table);
    }
  }

  #createTable(table: FirstUseTable): void {
    this.#db.exec(FIRST_USE_TABLES[table].sql);
    this.#recordSchema();
    if (this.sql(FIND_TRIGGERS).get() === undefined) return;
    for (const trigger of createTriggers(table)) this.#db.exec(trigger);
  }

  #dropTable(table: FirstUseTable): void {
    this.#db.exec(`DROP TABLE main.${table}`);
    this.#recordSchema();
  }

  /** A nested call uses a savepoint: it commits with the outer one, but an error undoes only its own changes. */
  transaction<T>(body: () => T): T {
    const isInner = this.#db.isTransaction;
    this.sql(isInner ? 'SAVEPOINT inner' : 'BEGIN IMMEDIATE').run();
    try {
      const result = body();
      this.sql(isInner ? 'RELEASE inner' : 'COMMIT').run();
      return result;
    } catch (cause) {
      // On a full disk SQLite has already rolled back, and the error from a second rollback would hide the cause.
      if (this.#db.isTransaction) this.#db.exec(isInner ? 'ROLLBACK TO inner; RELEASE inner' : 'ROLLBACK');
      throw cause;
    }
  }

  /** Lets `body` change shared tables. In a cluster, triggers reject such changes anywhere else. */
  applying<T>(body: () => T): T {
    const before = this.#isApplying;
    this.#isApplying = true;
    try {
      return body();
    } finally {
      this.#isApplying = before;
    }
  }

  /** Returns a cached prepared statement, for the table classes. */
  sql(text: string): StatementSync {
    let statement = this.#statements.get(text);
    if (statement === undefined) {
      statement = this.#db.prepare(text);
      this.#statements.set(text, statement);
    }
    return statement;
  }

  /** Writes a consistent copy off the event loop, while the state stays in use. Await it before calling `close`. */
  async copyTo(file: string): Promise<void> {
    await removeStateCopy(file);
    await writeFile(file, '', { mode: 0o600, flag: 'wx' });
    for (let attempt = 1; ; attempt++) {
      try {
        await backup(this.#db, file);
        return;
      } catch (error) {
        if (!hasMetTransaction(error) || attempt === MAX_COPY_ATTEMPTS) throw error;
      }
    }
  }

  /** Moves all changes into the main file and empties the write-ahead log, so that neither holds a deleted row. */
  checkpoint(): void {
    this.#db.exec('PRAGMA wal_checkpoint(TRUNCATE)');
  }

  /** Makes every write throw until the next `switchTo`. */
  makeReadOnly(): void {
    this.#db.exec('PRAGMA query_only = ON');
  }

  /** Closes the current file. All objects built on this store then use `file`. @throws StateError */
  switchTo(file: string): void {
    this.close();
    this.#open(file, 'brought up to date');
  }

  close(): void {
    this.#statements.clear();
    if (this.#db.isOpen) this.#db.close();
  }
}

/**
 * A backup step, which runs on another thread, is refused while this connection is in a write transaction. Node repeats
 * every such step except the first, which has copied nothing yet. It reports that one as SQLITE_BUSY or as SQLITE_OK.
 */
function hasMetTransaction(error: unknown): boolean {
  const { errcode } = error as { readonly errcode?: number };
  return errcode === SQLITE_OK || errcode === SQLITE_BUSY;
}

export async function removeStateCopy(file: string): Promise<void> {
  for (const suffix of ['-wal', '-journal', '']) await rm(file + suffix, { force: true });
}

function openError(file: string, cause: unknown): StateError {
  if (cause instanceof StateError) return cause;
  if (cause instanceof ForeignDatabaseError && headerOf(file)?.applicationId === STATE_IDS.backup)
    return new StateError(
      `\`${file}\` was copied from a backup, and would undo the limits and approvals consumed since: remove the copy, and see ${commandName('restore')}`,
    );
  if (cause instanceof ForeignDatabaseError) return new StateError(cause.message, { cause });
  return new StateError(`state at \`${file}\` cannot be opened: ${describeDatabaseError(cause)}`, { cause });
}
