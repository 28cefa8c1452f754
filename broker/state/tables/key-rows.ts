/** Which keys there are: their versions, and the objects on tokens that hold them. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export interface TokenObjectRow {
  readonly tokenSerial: string;
  readonly ckaId: string;
  /** SubjectPublicKeyInfo, DER; empty for secret keys. */
  readonly publicKey: Uint8Array;
  /** What proves a secret key by use: a canary ciphertext (encrypt) or a MAC (mac); empty for key pairs. */
  readonly proof: Uint8Array;
  /** RFC 3339: an operator said that this token is gone for good. Empty: it is counted on. */
  readonly takenOffAt: string;
  /** It was bound after its version was made (`addReplica`). */
  readonly isRestored?: true;
}

export interface KeyVersionRow {
  readonly name: string;
  readonly version: number;
  readonly purpose: string;
  readonly algorithms: readonly string[];
  /** `KeySpec` as JSON. */
  readonly spec: string;
  readonly state: string;
  /** RFC 3339; empty: not known. */
  readonly stateSince: string;
  /** RFC 3339: since when somebody else may have it, whatever has become of it since. Empty: nobody said so. */
  readonly compromisedAt: string;
  readonly createdAt: string;
  readonly provenance: string;
  readonly verify: string;
  readonly decryptOnly: boolean;
  readonly rawSigning: boolean;
  /** On how many tokens it was made. */
  readonly madeWith: number;
  /** Also those that were taken off. */
  readonly objects: readonly TokenObjectRow[];
}

/** What a key may be used for, beside what its object can. */
export interface KeySettingsRow {
  readonly name: string;
  readonly version: number;
  readonly state: string;
  readonly verify: string;
  readonly decryptOnly: boolean;
  readonly rawSigning: boolean;
}

/** Of one version. */
interface StateChange {
  readonly version: number;
  readonly from: string;
  /** Since when it has to be in that state, as `stateSince`; undefined: whenever it came into it. */
  readonly since?: string;
  readonly to: string;
}

/** Of a `RotationRow`. */
export type RotationStep = { readonly step: string; readonly since: number };

/** Tokens are shared, and so are the keys on them: a name and an object have one owner, whichever broker made it. */
export type KeyStore = Port<
  Pick<KeyRows, 'all' | 'insert' | 'changeStates' | 'restrict' | 'addReplica' | 'takeOff' | 'lostVersion'>
>;

export class KeyRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** @param key the versions of this one alone */
  all(key?: string): KeyVersionRow[] {
    const [where, values] = key === undefined ? ['', []] : ['WHERE name = ?', [key]];
    const objects = this.#store
      .sql(`SELECT * FROM token_object ${where} ORDER BY name, version, restored, token_serial`)
      .all(...values) as unknown as readonly {
      name: string;
      version: number;
      token_serial: string;
      cka_id: string;
      public_key: Uint8Array;
      proof: Uint8Array;
      taken_off_at: string;
      restored: number;
    }[];
    const rows = this.#store
      .sql(`SELECT * FROM key_version ${where} ORDER BY name, version`)
      .all(...values) as unknown as readonly {
      name: string;
      version: number;
      purpose: string;
      algorithms: string;
      spec: string;
      state: string;
      state_since: string;
      compromised_at: string;
      created_at: string;
      provenance: string;
      verify: string;
      decrypt_only: number;
      raw_signing: number;
      made_with: number;
    }[];
    const byVersion = Map.groupBy(objects, ({ name, version }) => `${name}#${version}`);
    return rows.map((row) => ({
      name: row.name,
      version: row.version,
      purpose: row.purpose,
      algorithms: row.algorithms.split(' '),
      spec: row.spec,
      state: row.state,
      stateSince: row.state_since,
      compromisedAt: row.compromised_at,
      createdAt: row.created_at,
      provenance: row.provenance,
      verify: row.verify,
      decryptOnly: row.decrypt_only === 1,
      rawSigning: row.raw_signing === 1,
      madeWith: row.made_with,
      objects: (byVersion.get(`${row.name}#${row.version}`) ?? []).map((object) => ({
        tokenSerial: object.token_serial,
        ckaId: object.cka_id,
        publicKey: object.public_key,
        proof: object.proof,
        takenOffAt: object.taken_off_at,
        ...(object.restored === 1 ? { isRestored: true as const } : {}),
      })),
    }));
  }

  /** @throws when the name already has that version, or one of the objects belongs to another key: then none of it is there */
  insert(row: KeyVersionRow): void {
    this.#store.transaction(() => {
      this.#store
        .sql(
          `INSERT INTO key_version (name, version, purpose, algorithms, spec, state, state_since, compromised_at, created_at, provenance, verify, decrypt_only, raw_signing, made_with)
         VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
        )
        .run(
          row.name,
          row.version,
          row.purpose,
          row.algorithms.join(' '),
          row.spec,
          row.state,
          row.stateSince,
          row.compromisedAt,
          row.createdAt,
          row.provenance,
          row.verify,
          row.decryptOnly ? 1 : 0,
          row.rawSigning ? 1 : 0,
          row.madeWith,
        );
      for (const object of row.objects) {
        this.#store
          .sql(
            `INSERT INTO token_object (name, version, token_serial, cka_id, public_key, proof, taken_off_at)
           VALUES (?, ?, ?, ?, ?, ?, ?)`,
          )
          .run(
            row.name,
            row.version,
            object.tokenSerial,
            object.ckaId,
            object.publicKey,
            object.proof,
            object.takenOffAt,
          );
      }
    });
  }

  /**
   * All of them, or none where one is no longer in the state that it is thought to be in; one that is to stay in its state is only
   * looked at. An earlier plan to destroy a version ends in the step that schedules it anew. Durable when it returns.
   *
   * @param at RFC 3339
   * @param during none of them either, unless the key's rotation is still at this step, and is not paused
   * @returns whether they were changed
   */
  changeStates(name: string, changes: readonly StateChange[], at: string, during?: RotationStep): boolean {
    return this.#store.transaction(() => {
      if (during !== undefined && !this.#isAt(name, during)) return false;
      const isAsThought = ({ version, from, since }: StateChange): boolean =>
        this.#store
          .sql(
            `SELECT 1 FROM key_version
             WHERE name = ?1 AND version = ?2 AND state = ?3 AND state_since = coalesce(?4, state_since)`,
          )
          .get(name, version, from, since ?? null) !== undefined;
      if (!changes.every(isAsThought)) return false;
      for (const { version, from, to } of changes) {
        if (from === to) continue;
        this.#store
          .sql('UPDATE key_version SET state = ?, state_since = ? WHERE name = ? AND version = ?')
          .run(to, at, name, version);
        if (to.startsWith('compromised')) this.putCompromised(name, version, at);
        if (to === 'destroy-scheduled') this.#endPlan(name, version);
      }
      return true;
    });
  }

  #isAt(name: string, { step, since }: RotationStep): boolean {
    const select = this.#store.sql(
      `SELECT 1 FROM rotation WHERE key = ? AND step = ? AND since = ? AND paused = 0
       AND NOT EXISTS (SELECT 1 FROM rotation_plan WHERE id = rotation.plan AND rotation_plan.paused = 1)`,
    );
    return select.get(name, step, since) !== undefined;
  }

  /** Takes a version out of use from whichever state it has by then: see `stateAfterRestriction`. @param at RFC 3339 */
  restrict(name: string, version: number, to: string, at: string): void {
    const from = this.settings(name, version)?.state;
    if (from === undefined) return;
    this.#store.transaction(() => {
      this.changeStates(name, [{ version, from, to: stateAfterRestriction(from, to) }], at);
      if (to.startsWith('compromised')) this.putCompromised(name, version, at);
    });
  }

  /** To destroy it: the next scheduling has a plan of its own. */
  #endPlan(name: string, version: number): void {
    this.#store.sql('DELETE FROM key_destruction WHERE key = ? AND version = ?').run(name, version);
  }

  /** Since then somebody else may have it. What was said before holds. */
  putCompromised(name: string, version: number, at: string): void {
    this.#store
      .sql(
        `UPDATE key_version SET compromised_at = ?1
         WHERE name = ?2 AND version = ?3 AND (compromised_at = '' OR compromised_at > ?1)`,
      )
      .run(at, name, version);
  }

  /**
   * The token with serial `to` has a copy of the version's object on the token `from`. Durable when it returns.
   *
   * @returns false: there is no such object, the version is being destroyed, it has an object on `to` already, or that CKA_ID is
   *   another key's there
   */
  addReplica(name: string, version: number, from: string, to: string): boolean {
    const { changes } = this.#store
      .sql(
        `INSERT INTO token_object (name, version, token_serial, cka_id, public_key, proof, restored)
         SELECT name, version, ?4, cka_id, public_key, proof, 1 FROM token_object JOIN key_version USING (name, version)
         WHERE name = ?1 AND version = ?2 AND token_serial = ?3 AND state NOT IN ('destroying', 'destroyed')
         ON CONFLICT DO NOTHING`,
      )
      .run(name, version, from, to);
    return changes > 0;
  }

  /**
   * These keys have no replica on that token any more, but for those that have no other and are not being destroyed. All of it or
   * nothing; durable when it returns.
   */
  takeOff(tokenSerial: string, keys: readonly Pick<KeyVersionRow, 'name' | 'version'>[], at: string): void {
    this.#store.transaction(() => {
      for (const { name, version } of keys) {
        // In one statement: of two brokers that take off one of two replicas each, the second finds the last.
        this.#store
          .sql(
            `UPDATE token_object SET taken_off_at = ?1
             WHERE name = ?2 AND version = ?3 AND token_serial = ?4 AND taken_off_at = '' AND (EXISTS (
               SELECT 1 FROM token_object other WHERE other.name = ?2 AND other.version = ?3
                 AND other.token_serial <> ?4 AND other.taken_off_at = '')
               OR EXISTS (SELECT 1 FROM key_version WHERE name = ?2 AND version = ?3 AND state = 'destroying'))`,
          )
          .run(at, name, version, tokenSerial);
      }
    });
  }

  /** The newest version that the log knows and the state has lost; 0: none. */
  lostVersion(name: string): number {
    const row = this.#store.sql('SELECT version FROM key_lost WHERE name = ?').get(name);
    return row === undefined ? 0 : (row as { version: number }).version;
  }

  putLostVersion(name: string, version: number): void {
    this.#store
      .sql(
        `INSERT INTO key_lost (name, version) VALUES (?, ?)
         ON CONFLICT DO UPDATE SET version = max(version, excluded.version)`,
      )
      .run(name, version);
  }

  settings(name: string, version: number): KeySettingsRow | undefined {
    const row = this.#store
      .sql(
        `SELECT state, verify, decrypt_only AS decryptOnly, raw_signing AS rawSigning FROM key_version
         WHERE name = ? AND version = ?`,
      )
      .get(name, version) as
      | { state: string; verify: string; decryptOnly: number; rawSigning: number }
      | undefined;
    if (row === undefined) return undefined;
    const { state, verify, decryptOnly, rawSigning } = row;
    return { name, version, state, verify, decryptOnly: decryptOnly === 1, rawSigning: rawSigning === 1 };
  }

  /** @param since when it came into that state, where that is another one than it had */
  putSettings(
    { name, version, state, verify, decryptOnly, rawSigning }: KeySettingsRow,
    since: string,
  ): void {
    if (state === 'destroy-scheduled' && this.settings(name, version)?.state !== state)
      this.#endPlan(name, version);
    this.#store
      .sql(
        `UPDATE key_version SET state_since = CASE state WHEN ? THEN state_since ELSE ? END,
           state = ?, verify = ?, decrypt_only = ?, raw_signing = ? WHERE name = ? AND version = ?`,
      )
      .run(state, since, state, verify, decryptOnly ? 1 : 0, rawSigning ? 1 : 0, name, version);
  }

  /** Whether its encryptions are counted; undefined: the state has no such key. */
  isSymmetric(name: string, version: number): boolean | undefined {
    const row = this.#store
      .sql("SELECT spec ->> '$.type' AS type FROM key_version WHERE name = ? AND version = ?")
      .get(name, version) as { type: string } | undefined;
    return row === undefined ? undefined : row.type === 'aes';
  }

  /** `name#version` of the keys that have a replica on this token and another one elsewhere. */
  replicasOn(tokenSerial: string): readonly string[] {
    const rows = this.#store
      .sql(
        `SELECT name || '#' || version AS id FROM token_object mine
         WHERE token_serial = ? AND taken_off_at = '' AND EXISTS (
           SELECT 1 FROM token_object other WHERE other.name = mine.name AND other.version = mine.version
             AND other.token_serial <> mine.token_serial AND other.taken_off_at = '')`,
      )
      .all(tokenSerial) as { id: string }[];
    return rows.map(({ id }) => id);
  }
}

/** By the state that is wanted: the state that it leads to from each one that allows more. */
const WAYS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  suspended: { active: 'suspended' },
  deactivated: { active: 'deactivated' },
  'compromised-decrypts': {
    active: 'compromised-decrypts',
    deactivated: 'compromised-decrypts',
    // These open nothing, and are not to begin with it.
    suspended: 'compromised',
    'destroy-scheduled': 'compromised',
  },
  compromised: {
    'pre-activation': 'compromised',
    active: 'compromised',
    suspended: 'compromised',
    deactivated: 'compromised',
    'compromised-decrypts': 'compromised',
    'destroy-scheduled': 'compromised',
  },
};

/**
 * What becomes of a version that an operator takes out of use, when another broker may have changed it meanwhile. Never a state that
 * allows what `from` does not: so it can be done late, and twice.
 */
export function stateAfterRestriction(from: string, wanted: string): string {
  return WAYS[wanted]?.[from] ?? from;
}
