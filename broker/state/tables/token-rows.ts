/** Tokens: which one a label stands for, logins that were tried, what was found against one, and which are out of service. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/** A token counts wrong PINs whoever tries them, and returns wrong bytes to whoever asks. */
export type TokenStore = Port<Omit<TokenRows, 'putLogin'>>;

export class TokenRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /**
   * Puts the next attempt with this PIN on record, unless the last one speaks against it: one step, so that of several that
   * log in at once one tries a PIN of which nobody knows whether it is right.
   *
   * @param isUncounted the token itself shows that no wrong PIN was counted: an attempt without an outcome is harmless
   * @returns its number, from 1; or what became of the last one
   */
  beginLogin(
    tokenSerial: string,
    pinReference: string,
    isUncounted: boolean,
  ): number | 'rejected' | 'unfinished' {
    const begun = this.#store
      .sql(
        `INSERT INTO login_attempt (token_serial, pin_reference, outcome, at, number) VALUES (?1, ?2, 'unfinished', ?3, 1)
         ON CONFLICT DO UPDATE SET outcome = excluded.outcome, at = excluded.at, number = number + 1
         WHERE outcome IN ('accepted', 'cleared') OR (outcome = 'unfinished' AND ?4) RETURNING number`,
      )
      .get(tokenSerial, pinReference, new Date().toISOString(), isUncounted ? 1 : 0) as
      | { number: number }
      | undefined;
    if (begun !== undefined) return begun.number;
    return this.lastLogin(tokenSerial, pinReference)?.outcome === 'rejected' ? 'rejected' : 'unfinished';
  }

  /** Of its last attempt. A PIN that was refused stays refused until it is cleared, whatever comes late. */
  putLoginOutcome(tokenSerial: string, pinReference: string, outcome: 'accepted' | 'rejected'): void {
    this.#store
      .sql(
        `INSERT INTO login_attempt (token_serial, pin_reference, outcome, at, number) VALUES (?, ?, ?, ?, 1)
         ON CONFLICT DO UPDATE SET outcome = excluded.outcome, at = excluded.at WHERE outcome <> 'rejected'`,
      )
      .run(tokenSerial, pinReference, outcome, new Date().toISOString());
  }

  lastLogin(
    tokenSerial: string,
    pinReference: string,
  ): { readonly outcome: string; readonly number: number } | undefined {
    return this.#store
      .sql('SELECT outcome, number FROM login_attempt WHERE token_serial = ? AND pin_reference = ?')
      .get(tokenSerial, pinReference) as { outcome: string; number: number } | undefined;
  }

  /** The last attempt with this PIN, as the log has it. */
  putLogin(tokenSerial: string, pinReference: string, outcome: string, number: number): void {
    this.#store
      .sql(
        `INSERT INTO login_attempt (token_serial, pin_reference, outcome, at, number) VALUES (?, ?, ?, ?, ?)
         ON CONFLICT DO UPDATE SET outcome = excluded.outcome, at = excluded.at, number = excluded.number`,
      )
      .run(tokenSerial, pinReference, outcome, new Date().toISOString(), number);
  }

  /** None of them stands against another. Their numbers stay, by which the log's are known; and so does that a PIN was right. */
  clearLogins(tokenSerial: string): void {
    this.#store
      .sql("UPDATE login_attempt SET outcome = 'cleared' WHERE token_serial = ? AND outcome <> 'accepted'")
      .run(tokenSerial);
  }

  /** Keeps the first: what came later may be a consequence of it. */
  putFinding(tokenSerial: string, finding: string): void {
    this.#store
      .sql('INSERT INTO token_finding (token_serial, finding, at) VALUES (?, ?, ?) ON CONFLICT DO NOTHING')
      .run(tokenSerial, finding, new Date().toISOString());
  }

  finding(tokenSerial: string): string | undefined {
    const row = this.#store.sql('SELECT finding FROM token_finding WHERE token_serial = ?').get(tokenSerial);
    return row === undefined ? undefined : (row as { finding: string }).finding;
  }

  clearFinding(tokenSerial: string): void {
    this.#store.sql('DELETE FROM token_finding WHERE token_serial = ?').run(tokenSerial);
  }

  /** By the name in lastmile.yaml: it need not have been reached. */
  putDrain(name: string): void {
    this.#store
      .sql('INSERT INTO token_drain (name, at) VALUES (?, ?) ON CONFLICT DO NOTHING')
      .run(name, new Date().toISOString());
  }

  removeDrain(name: string): void {
    this.#store.sql('DELETE FROM token_drain WHERE name = ?').run(name);
  }

  drains(): ReadonlySet<string> {
    const rows = this.#store.sql('SELECT name FROM token_drain').all() as { name: string }[];
    return new Set(rows.map(({ name }) => name));
  }
}

/** What a token said of itself when it was last let in. */
export interface DeviceRow {
  readonly serial: string;
  readonly firmware: string;
  readonly mode: string;
}

/**
 * Which token a label stands for. Local by its nature, and so without a port: what a module shows under a label is a matter of
 * the machine that it runs on.
 */
export class KnownTokenRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** The devices that the token of this name in lastmile.yaml has been. */
  devices(name: string): readonly DeviceRow[] {
    const sql = 'SELECT serial, firmware, mode FROM token_device WHERE name = ?';
    return this.#store.sql(sql).all(name) as unknown as DeviceRow[];
  }

  /** The names in lastmile.yaml that this device has had. */
  namesOf(serial: string): readonly string[] {
    const rows = this.#store.sql('SELECT name FROM token_device WHERE serial = ?').all(serial);
    return rows.map(({ name }) => String(name));
  }

  /** Durable when it returns. @returns whether anything has changed */
  putDevice(name: string, { serial, firmware, mode }: DeviceRow): boolean {
    const { changes } = this.#store
      .sql(
        `INSERT INTO token_device (name, serial, firmware, mode) VALUES (?1, ?2, ?3, ?4)
         ON CONFLICT DO UPDATE SET firmware = ?3, mode = ?4 WHERE firmware <> ?3 OR mode <> ?4`,
      )
      .run(name, serial, firmware, mode);
    return changes > 0;
  }

  /** The serial that the token of this name in lastmile.yaml has had under this label. */
  knownSerial(name: string, label: string): string | undefined {
    const row = this.#store
      .sql('SELECT serial FROM token_known WHERE name = ? AND label = ?')
      .get(name, label) as { readonly serial: string } | undefined;
    return row?.serial;
  }

  /** Durable when it returns. */
  putKnownSerial(name: string, label: string, serial: string): void {
    this.#store
      .sql(
        `INSERT INTO token_known (name, label, serial, at) VALUES (?, ?, ?, ?)
         ON CONFLICT DO UPDATE SET serial = excluded.serial, at = excluded.at`,
      )
      .run(name, label, serial, new Date().toISOString());
  }
}
