/**
 * The broker's durable state: opened, brought up to date, and changed in transactions. Its tables are in the files beside
 * this one, a group each.
 *
 * One SQLite file, WAL, synchronous=FULL: what a method has returned from is on disk. Owned by the one broker
 * process that opened it (an exclusive lock is held for as long as it runs). Nothing here grants anything by
 * itself: policy decides, the log tells.
 */

import { rm, writeFile } from 'node:fs/promises';
import { backup, type DatabaseSync, type StatementSync } from 'node:sqlite';
import { withoutArguments } from '../../../hsm-adapters/pin-command-name.ts';
import { commandName } from '../../common/command-hint.ts';
import { ForeignDatabaseError, headerOf, type OwnDatabase } from '../../common/fs/own-database.ts';
import { openPrivateDatabase, whyNotOpened } from '../../common/fs/private-database.ts';
import { VERSION } from '../../common/telemetry/version.ts';
import { MIGRATIONS } from './migrations.ts';

export class StateError extends Error {
  override readonly name = 'StateError';
}

/** `PRAGMA user_version` of a state that this version has opened. */
export const STATE_SCHEMA: number = MIGRATIONS.length;

/**
 * Earlier versions named a PIN command with its arguments. One that writes for its successor in an upgrade leaves rows under both
 * names: the outcome that forbids more counts.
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

/** `LMst`. */
const OWN: OwnDatabase = { applicationId: 0x4c4d7374, tables: ['key_version', 'freeze', 'login_attempt'] };

/** `PRAGMA application_id` of a state that a broker can open, and of one in a backup, `LMbk`, which no version does. */
export const STATE_IDS = { live: OWN.applicationId, backup: 0x4c4d626b } as const;

/** A class of tables, as ports know it. */
export type RowsClass<T extends object = object> = new (store: StateStore) => T;

/** Takes the steps of ports where several brokers share them. */
export interface Sharing {
  /** @throws Failure STATE_UNAVAILABLE; what the method throws */
  call(Rows: RowsClass, method: string, parameters: readonly unknown[]): Promise<unknown>;
}

export class StateStore {
  /** Set while the broker is one of a cluster: see `portOf`. */
  sharing: Sharing | undefined;
  #db!: DatabaseSync;
  #isApplying = false;
  readonly #statements = new Map<string, StatementSync>();

  /**
   * @param schema `as it is`: for whoever only reads, so that an older version can still go on with it
   * @throws StateError when another broker has it open, or it was written by a newer version or by something else
   */
  constructor(file: string, schema: 'brought up to date' | 'as it is' = 'brought up to date') {
    this.#open(file, schema);
  }

  #open(file: string, schema: 'brought up to date' | 'as it is'): void {
    try {
      this.#db = openPrivateDatabase(file, OWN);
    } catch (cause) {
      throw notOpened(file, cause);
    }
    try {
      this.#db.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;');
      this.#db.function('is_applying', () => Number(this.#isApplying));
      if (schema === 'brought up to date') this.applying(() => this.#migrate());
    } catch (cause) {
      this.#db.close();
      throw notOpened(file, cause);
    }
  }

  #migrate(): void {
    const { user_version: found } = this.#db.prepare('PRAGMA user_version').get() as { user_version: number };
    if (found > MIGRATIONS.length) {
      const [writer] =
        this.#db.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'written_by'").get() === undefined
          ? []
          : this.#db.prepare('SELECT version FROM written_by').all();
      throw new StateError(
        `the state was written by a newer version of Lastmile (${writer?.['version'] ?? 'which is not known'}, schema ${found}, and ${VERSION} knows ${MIGRATIONS.length}): run that version, or put back the copy of state.db from before the upgrade; what was shut out since is put right from the log`,
      );
    }
    // All or none: after a failure the version before can still open it.
    if (found < MIGRATIONS.length)
      this.transaction(() => {
        for (const migration of MIGRATIONS.slice(found)) this.#db.exec(migration);
        this.#db.exec(`PRAGMA user_version = ${MIGRATIONS.length}`);
        this.#db.prepare('REPLACE INTO written_by VALUES (1, ?)').run(VERSION);
      });
    this.#db.function('without_arguments', (name) => withoutArguments(String(name)));
    // Also takes the exclusive lock now rather than at the first write.
    this.transaction(() => this.#db.exec(RENAME_PIN_COMMANDS));
  }

  /** What is called within another one is durable with that, or not at all; when it throws, it alone is undone. */
  transaction<T>(body: () => T): T {
    const isInner = this.#db.isTransaction;
    this.sql(isInner ? 'SAVEPOINT inner' : 'BEGIN IMMEDIATE').run();
    try {
      const result = body();
      this.sql(isInner ? 'RELEASE inner' : 'COMMIT').run();
      return result;
    } catch (cause) {
      // On a full disk SQLite has rolled back already, and to be told so would hide why.
      if (this.#db.isTransaction) this.#db.exec(isInner ? 'ROLLBACK TO inner; RELEASE inner' : 'ROLLBACK');
      throw cause;
    }
  }

  /** In the state of a cluster's broker, triggers refuse every change of a shared table but those made within this. */
  applying<T>(body: () => T): T {
    const before = this.#isApplying;
    this.#isApplying = true;
    try {
      return body();
    } finally {
      this.#isApplying = before;
    }
  }

  /** For the files of this folder that own tables; what they return from is on disk, as everything here. */
  sql(text: string): StatementSync {
    let statement = this.#statements.get(text);
    if (statement === undefined) {
      statement = this.#db.prepare(text);
      this.#statements.set(text, statement);
    }
    return statement;
  }

  /** Writes a consistent copy, off the event loop, while the state stays in use. To be awaited before `close`. */
  async copyTo(file: string): Promise<void> {
    await removeStateCopy(file);
    await writeFile(file, '', { mode: 0o600, flag: 'wx' });
    await backup(this.#db, file);
  }

  /** Every write throws from now on, until `switchTo`. */
  makeReadOnly(): void {
    this.#db.exec('PRAGMA query_only = ON');
  }

  /** Closes its file and opens another: everything that was built on this store goes on with that. @throws StateError */
  switchTo(file: string): void {
    this.close();
    this.#open(file, 'brought up to date');
  }

  close(): void {
    this.#statements.clear();
    if (this.#db.isOpen) this.#db.close();
  }
}

export async function removeStateCopy(file: string): Promise<void> {
  for (const suffix of ['-wal', '-journal', '']) await rm(file + suffix, { force: true });
}

function notOpened(file: string, cause: unknown): StateError {
  if (cause instanceof StateError) return cause;
  if (cause instanceof ForeignDatabaseError && headerOf(file)?.applicationId === STATE_IDS.backup)
    return new StateError(
      `\`${file}\` was copied from a backup, and would allow again what was used up since: remove the copy, and see ${commandName('restore')}`,
    );
  if (cause instanceof ForeignDatabaseError) return new StateError(cause.message, { cause });
  return new StateError(`state at \`${file}\` cannot be opened: ${whyNotOpened(cause)}`, { cause });
}
