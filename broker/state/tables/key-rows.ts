/** Stores the key catalog: key versions, and the token objects that hold them. */

import { decodeSpecColumn, encodeExtraUsages } from '../encodings/extra-usages.ts';
import {
  decodeState,
  encodeState,
  encodeStateTime,
  type StateMark,
  type StateTime,
  SUSPENDED_DEACTIVATED,
} from '../encodings/state-mark.ts';
import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import { forgetAcceptedReads } from './accepted-read-rows.ts';

export { type StateMark, type StateTime, SUSPENDED_DEACTIVATED };

export interface TokenObjectRow {
  readonly tokenSerial: string;
  readonly ckaId: string;
  /** SubjectPublicKeyInfo, DER; empty for secret keys. */
  readonly publicKey: Uint8Array;
  /** The self-test reference for a secret key: a canary ciphertext (encrypt) or a MAC (mac). Empty for key pairs. */
  readonly proof: Uint8Array;
  /** When an operator permanently removed this replica (RFC 3339). Empty while it is in service. */
  readonly takenOffAt: string;
  /** Set if `addReplica` added the replica after the version was created. */
  readonly isRestored?: true;
}

export interface KeyVersionRow extends StateTime {
  readonly name: string;
  readonly version: number;
  readonly purpose: string;
  readonly algorithms: readonly string[];
  /** `KeySpec` as JSON. */
  readonly spec: string;
  /** The usages beyond its purpose with which its objects were accepted. */
  readonly extraUsages?: readonly string[];
  readonly state: string;
  /** When the version was marked compromised (RFC 3339), or empty. It is kept through later state changes. */
  readonly compromisedAt: string;
  readonly createdAt: string;
  readonly provenance: string;
  readonly verify: string;
  readonly decryptOnly: boolean;
  readonly rawSigning: boolean;
  /** The number of replicas at creation. */
  readonly madeWith: number;
  /** Includes removed replicas. */
  readonly objects: readonly TokenObjectRow[];
}

/** The broker's restrictions on a key version, in addition to its token object's attributes. */
export interface KeySettingsRow {
  readonly name: string;
  readonly version: number;
  readonly state: string;
  readonly verify: string;
  readonly decryptOnly: boolean;
  readonly rawSigning: boolean;
}

export interface StateChange {
  readonly version: number;
  readonly from: string;
  /** If set, the version's `stateStamp` must also equal this. */
  readonly since?: string;
  readonly to: string;
  /** Writes the time although the state stays, to set or clear the mark `retired`. */
  readonly rewritesTime?: true;
}

/** Identifies the current step of a `RotationRow`. */
export type RotationStep = { readonly step: string; readonly since: number };

/** The catalog is replicated, because brokers share tokens. Key names and objects are unique in the cluster. */
export type KeyStore = Port<
  Pick<KeyRows, 'all' | 'insert' | 'changeStates' | 'restrict' | 'addReplica' | 'takeOff' | 'lostVersion'>
>;

export class KeyRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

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
      ...decodeSpecColumn(row.spec),
      ...decodeState(row.state, row.state_since),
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

  /** Inserts a version and its objects atomically. @throws if it exists, or an object belongs to another key */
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
          encodeExtraUsages(row).spec,
          row.state,
          encodeStateTime(row),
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
   * Applies all transitions atomically and durably, or returns false if a version is not in its `from` state. A
   * transition with `from` equal to `to` is only a precondition. Scheduling a destruction deletes any earlier plan.
   * `time` is RFC 3339, or has a mark too. `during` also requires the key's rotation to be at this step and not paused.
   */
  changeStates(
    name: string,
    changes: readonly StateChange[],
    time: StateTime | string,
    during?: RotationStep,
  ): boolean {
    const at = encodeStateTime(time);
    return this.#store.transaction(() => {
      if (during !== undefined && !this.#isAt(name, during)) return false;
      const isInExpectedState = ({ version, from, since }: StateChange): boolean =>
        this.#store
          .sql(
            `SELECT 1 FROM key_version
             WHERE name = ?1 AND version = ?2 AND state = ?3 AND state_since = coalesce(?4, state_since)`,
          )
          .get(name, version, from, since ?? null) !== undefined;
      if (!changes.every(isInExpectedState)) return false;
      for (const { version, from, to, rewritesTime } of changes) {
        if (from === to && rewritesTime !== true) continue;
        this.#store
          .sql('UPDATE key_version SET state = ?, state_since = ? WHERE name = ? AND version = ?')
          .run(to, at, name, version);
        forgetAcceptedReads(this.#store, name, version);
        if (to.startsWith('compromised')) this.putCompromised(name, version, at);
        if (to === 'destroy-scheduled') this.#deleteDestructionPlan(name, version);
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

  /** Restricts a version from any current state: see `stateAfterRestriction`. `at` is RFC 3339. */
  restrict(name: string, version: number, to: string, at: string): void {
    const row = this.all(name).find((one) => one.version === version);
    if (row === undefined) return;
    this.#store.transaction(() => {
      const change = { version, from: encodeState(row), to: stateAfterRestriction(row, to) };
      this.changeStates(name, [change], restrictionStamp(row, change.to, at));
      if (to.startsWith('compromised')) this.putCompromised(name, version, at);
    });
  }

  /** Deletes the version's destruction plan, so that a new schedule starts with its own. */
  #deleteDestructionPlan(name: string, version: number): void {
    this.#store.sql('DELETE FROM key_destruction WHERE key = ? AND version = ?').run(name, version);
  }

  /** Records the time of a compromise. The earliest time is kept. */
  putCompromised(name: string, version: number, at: string): void {
    this.#store
      .sql(
        `UPDATE key_version SET compromised_at = ?1
         WHERE name = ?2 AND version = ?3 AND (compromised_at = '' OR compromised_at > ?1)`,
      )
      .run(at, name, version);
  }

  /**
   * Durably records that token `to` has a copy of the version's object on token `from`. Returns false if the source is
   * missing, the version is destroyed or being destroyed or already on `to`, or another key has that CKA_ID there.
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

  /** Removes replicas atomically and durably. Keeps a version's last replica, unless it is being destroyed. */
  takeOff(tokenSerial: string, keys: readonly Pick<KeyVersionRow, 'name' | 'version'>[], at: string): void {
    this.#store.transaction(() => {
      for (const { name, version } of keys) {
        // One statement, so that two brokers cannot each remove one of the last two replicas.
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

  /** Returns the newest version that is in the audit log but missing from the state, or 0. */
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

  /** @param since is stored only if the state changes */
  putSettings(
    { name, version, state, verify, decryptOnly, rawSigning }: KeySettingsRow,
    since: StateTime | string,
  ): void {
    if (this.settings(name, version)?.state !== state) {
      forgetAcceptedReads(this.#store, name, version);
      if (state === 'destroy-scheduled') this.#deleteDestructionPlan(name, version);
    }
    this.#store
      .sql(
        `UPDATE key_version SET state_since = CASE state WHEN ? THEN state_since ELSE ? END,
           state = ?, verify = ?, decrypt_only = ?, raw_signing = ? WHERE name = ? AND version = ?`,
      )
      .run(
        state,
        encodeStateTime(since),
        state,
        verify,
        decryptOnly ? 1 : 0,
        rawSigning ? 1 : 0,
        name,
        version,
      );
  }

  /** Returns true for an AES key, whose encryptions are counted. Undefined if the version does not exist. */
  isSymmetric(name: string, version: number): boolean | undefined {
    const row = this.#store
      .sql("SELECT spec ->> '$.type' AS type FROM key_version WHERE name = ? AND version = ?")
      .get(name, version) as { type: string } | undefined;
    return row === undefined ? undefined : row.type === 'aes';
  }

  /** Returns `name#version` for each version that has a replica on this token and at least one elsewhere. */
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

/** Maps a requested state, then a more permissive current state, to the resulting state. */
const RESTRICTED_STATES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  suspended: { active: 'suspended' },
  deactivated: { active: 'deactivated' },
  [SUSPENDED_DEACTIVATED]: {
    deactivated: SUSPENDED_DEACTIVATED,
    // The deactivation that the sender saw has lost a race with another member's suspension.
    suspended: SUSPENDED_DEACTIVATED,
    active: SUSPENDED_DEACTIVATED,
  },
  'compromised-decrypts': {
    active: 'compromised-decrypts',
    deactivated: 'compromised-decrypts',
    // These states do not allow decryption, and a restriction must not enable it.
    suspended: 'compromised',
    [SUSPENDED_DEACTIVATED]: 'compromised',
    'destroy-scheduled': 'compromised',
  },
  compromised: {
    'pre-activation': 'compromised',
    active: 'compromised',
    suspended: 'compromised',
    [SUSPENDED_DEACTIVATED]: 'compromised',
    deactivated: 'compromised',
    'compromised-decrypts': 'compromised',
    'destroy-scheduled': 'compromised',
  },
};

/** Takes and returns stored states. The result never allows more than `row`, so a restriction is safe to apply late or twice. */
function stateAfterRestriction(row: MarkedState, wanted: string): string {
  // The previous release suspends a rolled-back version as if it were active.
  if (wanted === 'suspended' && isRolledBack(row)) return wanted;
  const stored = encodeState(row);
  return RESTRICTED_STATES[wanted]?.[stored] ?? stored;
}

/** Returns the version's state and time after a restriction at `at`, or undefined if that changes nothing. */
export function restrictedState(
  row: MarkedState,
  wanted: string,
  at: string,
): (MarkedState & StateTime) | undefined {
  const stored = stateAfterRestriction(row, wanted);
  if (stored === encodeState(row)) return undefined;
  return { stateMark: undefined, ...decodeState(stored, restrictionStamp(row, stored, at)) };
}

/** A suspension keeps the mark of a retirement or a rollback, so that the version resumes as it was. */
function restrictionStamp({ state, stateMark }: MarkedState, stored: string, at: string): string {
  if (stored !== SUSPENDED_DEACTIVATED || state !== 'deactivated') return at;
  return encodeStateTime({ stateSince: at, stateMark });
}

/** Returns the name by which the store's calls identify the version's state. */
export function storedState(version: MarkedState): string {
  return encodeState(version);
}

type MarkedState = Pick<KeyVersionRow, 'state' | 'stateMark'>;

/** A resumed version has been active before. */
export function isResumed({ state, stateMark }: MarkedState): boolean {
  return state === 'active' && stateMark === 'resumed';
}

/** Unlike other deactivated versions, a rolled-back one can become active again. */
export function isRolledBack({ state, stateMark }: MarkedState): boolean {
  return state === 'deactivated' && stateMark === 'rolled-back';
}

/** True if the version was suspended while it was deactivated, so that it resumes as deactivated. */
export function isSuspendedDeactivated(version: MarkedState): boolean {
  return encodeState(version) === SUSPENDED_DEACTIVATED;
}

/** A retired version is deactivated, and its public key is no longer published. */
export function isRetired({ state, stateMark }: MarkedState): boolean {
  return state === 'deactivated' && stateMark === 'retired';
}

/**
 * Returns the RFC 3339 text by which every release identifies the version's last change of state. Use it where brokers
 * compare that text, and in answers that have always shown it. Conclude nothing from its spelling.
 */
export function stateStamp(version: StateTime): string {
  return encodeStateTime(version);
}
