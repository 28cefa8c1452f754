/** Stores token state: label bindings, login attempts, findings and drains. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/** Failed logins and wrong results are properties of the token, and affect every broker that uses it. */
export type TokenStore = Port<Omit<TokenRows, 'putLogin'>>;

export class TokenRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /**
   * Atomically records an attempt, so that only one concurrent login tries an unverified PIN. Returns its number, from
   * 1, or the rejected or unfinished outcome that blocks it. `isUncounted` means that the token's flags show no failed
   * attempt, so an unfinished one was harmless.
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

  /** Records the outcome of the last attempt. A rejection stays until it is cleared, even if a late result arrives. */
  putLoginOutcome(
    tokenSerial: string,
    pinReference: string,
    outcome: 'accepted' | 'rejected' | 'cleared',
  ): void {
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

  /** Restores the last attempt with this PIN from the audit log. */
  putLogin(tokenSerial: string, pinReference: string, outcome: string, number: number): void {
    this.#store
      .sql(
        `INSERT INTO login_attempt (token_serial, pin_reference, outcome, at, number) VALUES (?, ?, ?, ?, ?)
         ON CONFLICT DO UPDATE SET outcome = excluded.outcome, at = excluded.at, number = excluded.number`,
      )
      .run(tokenSerial, pinReference, outcome, new Date().toISOString(), number);
  }

  /** Clears the attempts that block a login. Keeps accepted outcomes, and the numbers that audit entries cite. */
  clearLogins(tokenSerial: string): void {
    this.#store
      .sql("UPDATE login_attempt SET outcome = 'cleared' WHERE token_serial = ? AND outcome <> 'accepted'")
      .run(tokenSerial);
  }

  /** Keeps only the first finding, because later ones may be its consequences. */
  putFinding(tokenSerial: string, finding: string): void {
    this.#store
      .sql('INSERT INTO token_finding (token_serial, finding, at) VALUES (?, ?, ?) ON CONFLICT DO NOTHING')
      .run(tokenSerial, finding, new Date().toISOString());
  }

  finding(tokenSerial: string): string | undefined {
    const row = this.#store.sql('SELECT finding FROM token_finding WHERE token_serial = ?').get(tokenSerial);
    return row === undefined ? undefined : (row as { finding: string }).finding;
  }

  findingTime(tokenSerial: string): string | undefined {
    const row = this.#store.sql('SELECT at FROM token_finding WHERE token_serial = ?').get(tokenSerial);
    return (row as { at: string } | undefined)?.at;
  }

  clearFinding(tokenSerial: string): void {
    this.#store.sql('DELETE FROM token_finding WHERE token_serial = ?').run(tokenSerial);
  }

  /** Uses the name in lastmile.yaml, so that a token can be drained before it has been reached. */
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

/** The identity that a token reported when it was last admitted. */
export interface DeviceRow {
  readonly serial: string;
  readonly firmware: string;
  readonly mode: string;
}

/** Maps token names and labels to devices. The mapping is specific to the machine, so it has no port. */
export class KnownTokenRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Returns the devices that have served as the configured token `name`. */
  devices(name: string): readonly DeviceRow[] {
    const sql = 'SELECT serial, firmware, mode FROM token_device WHERE name = ?';
    return this.#store.sql(sql).all(name) as unknown as DeviceRow[];
  }

  /** Returns when the configured token `name` was drained, in Unix milliseconds. */
  drainedAt(name: string): number | undefined {
    const row = this.#store.sql('SELECT at FROM token_drain WHERE name = ?').get(name);
    return row && Date.parse(String(row['at']));
  }

  /** Returns the configured names that this device has had. */
  namesOf(serial: string): readonly string[] {
    const rows = this.#store.sql('SELECT name FROM token_device WHERE serial = ?').all(serial);
    return rows.map(({ name }) => String(name));
  }

  /** Durable on return. @returns true if the row changed */
  putDevice(name: string, { serial, firmware, mode }: DeviceRow): boolean {
    const { changes } = this.#store
      .sql(
        `INSERT INTO token_device (name, serial, firmware, mode) VALUES (?1, ?2, ?3, ?4)
         ON CONFLICT DO UPDATE SET firmware = ?3, mode = ?4 WHERE firmware <> ?3 OR mode <> ?4`,
      )
      .run(name, serial, firmware, mode);
    return changes > 0;
  }

  /** Returns the serial last seen for the configured token `name` under `label`. */
  knownSerial(name: string, label: string): string | undefined {
    const row = this.#store
      .sql('SELECT serial FROM token_known WHERE name = ? AND label = ?')
      .get(name, label) as { readonly serial: string } | undefined;
    return row?.serial;
  }

  /** Returns when a label was first bound to this device (RFC 3339). */
  boundAt(serial: string): string | undefined {
    const row = this.#store.sql('SELECT at FROM token_known WHERE serial = ? ORDER BY at').get(serial);
    return row && String(row['at']);
  }

  /** Returns the time of the last login with this PIN source (RFC 3339), if the device accepted it. */
  acceptedAt(serial: string, pinReference: string): string | undefined {
    const row = this.#store
      .sql(
        "SELECT at FROM login_attempt WHERE token_serial = ? AND pin_reference = ? AND outcome = 'accepted'",
      )
      .get(serial, pinReference);
    return row && String(row['at']);
  }

  /** Durable on return. */
  putKnownSerial(name: string, label: string, serial: string): void {
    this.#store
      .sql(
        `INSERT INTO token_known (name, label, serial, at) VALUES (?, ?, ?, ?)
         ON CONFLICT DO UPDATE SET serial = excluded.serial, at = excluded.at`,
      )
      .run(name, label, serial, new Date().toISOString());
  }
}
