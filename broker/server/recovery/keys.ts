/** Puts settings of keys, what was stopped or planned anew, and counts of encryptions right in the state from the log. */

import { ENCRYPTING } from '../../../policy/operations.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { DestructionRows } from '../../state/tables/destruction-rows.ts';
import type { EncryptionRows } from '../../state/tables/encryption-rows.ts';
import type { KeyRows, KeySettingsRow } from '../../state/tables/key-rows.ts';
import type { RotationRows } from '../../state/tables/rotation-rows.ts';
import type { Differences, Replayer } from './differences.ts';
import { type Place, placeOf, Restrictions, stageOf } from './restrictions.ts';

/** How strict each is, the most first. */
const VERIFICATIONS: readonly string[] = ['always', 'sampled', 'never'];
/** In which a key comes to them; from `suspended` it can come back, and then an operator brings it back again. */
const STATES: readonly string[] = [
  'pre-activation',
  'active',
  'suspended',
  'deactivated',
  'compromised-decrypts',
  'compromised',
  'destroy-scheduled',
  'destroying',
  'destroyed',
];
/** From which operators bring a version back. */
const PASSING: readonly string[] = ['suspended', 'destroy-scheduled'];

/**
 * What a key may be used for: its state, `verify`, `decrypt_only`, `raw_signing`. Entries that make or change one have all of
 * it in `settings`.
 */
export class KeySettingsReplay implements Replayer {
  readonly #rows: KeyRows;
  readonly #last = new Map<string, Place & { readonly settings: KeySettingsRow }>();
  /** Changes of state that were begun and have no end, by the leaf index of their beginning: a key that was to be given up is. */
  readonly #begun = new Map<unknown, Place & Pick<KeySettingsRow, 'name' | 'version' | 'state'>>();

  /** Since when somebody else may have a version, whatever became of it then. */
  readonly #compromised: (readonly [name: string, version: number, at: string])[] = [];

  constructor(rows: KeyRows) {
    this.#rows = rows;
  }

  look(entry: Entry): void {
    if (entry.kind !== 'method' || entry.key === undefined) return;
    const stage = stageOf(entry);
    const { state, version, begun, token, durable } = entry.detail ?? {};
    // A restriction that could not be stored ends without `settings`, so its first entry still counts.
    if ((stage === 'made' && durable !== 'no') || stage === 'not-made') this.#begun.delete(begun);
    else if (stage === 'begun' && typeof version === 'number') {
      const change = { name: entry.key, version, ...placeOf(entry) };
      // The entry that begins `destroying` proves nothing: a freeze or `keys resume` can still come before the change. An entry
      // about a token is written after the change alone, and holds however that step ended.
      if (entry.operation === 'Admin.DestroyKeyVersion' && token !== undefined)
        this.#begun.set(`${entry.key}#${version}`, { ...change, state: 'destroying' });
      else if (typeof state === 'string' && state !== 'destroying')
        this.#begun.set(entry.leaf, { ...change, state });
    }
    if (stage !== 'made') return;
    const settings = readSettings(entry.key, entry.detail?.['settings']);
    if (settings?.state.startsWith('compromised') === true)
      this.#compromised.push([settings.name, settings.version, entry.time]);
    if (settings !== undefined)
      this.#last.set(`${settings.name}#${settings.version}`, { settings, ...placeOf(entry) });
  }

  settle(differences: Differences): void {
    for (const { name, version, state, leafIndex, time } of this.#begun.values()) {
      const id = `${name}#${version}`;
      const last = this.#last.get(id);
      const known = last?.settings ?? this.#rows.settings(name, version);
      if (known === undefined || STATES.indexOf(state) <= STATES.indexOf('active')) continue;
      // It was brought back since.
      if (PASSING.includes(state) && last !== undefined && last.leafIndex > leafIndex) continue;
      if (state.startsWith('compromised')) this.#compromised.push([name, version, time]);
      this.#last.set(id, { settings: { ...known, state: later(known.state, state) }, leafIndex, time });
    }
    for (const [id, { settings, ...place }] of this.#last) {
      const row = this.#rows.settings(settings.name, settings.version);
      if (row === undefined) {
        this.#rows.putLostVersion(settings.name, settings.version);
        differences.add('unknown-key', id, place);
        continue;
      }
      const stricter = strictest(row, settings);
      if (JSON.stringify(stricter) === JSON.stringify(row)) continue;
      this.#rows.putSettings(stricter, place.time);
      differences.add('key-settings', id, place);
    }
    for (const compromised of this.#compromised) this.#rows.putCompromised(...compromised);
  }
}

function later(one: string, other: string): string {
  return STATES.indexOf(one) > STATES.indexOf(other) ? one : other;
}

/** Of its states the later one, and of each other setting what allows less. */
function strictest(row: KeySettingsRow, logged: KeySettingsRow): KeySettingsRow {
  return {
    ...row,
    // One that was taken back is not destroyed by a state that does not know of it.
    state: row.state === 'destroy-scheduled' ? logged.state : later(row.state, logged.state),
    verify:
      VERIFICATIONS.indexOf(logged.verify) < VERIFICATIONS.indexOf(row.verify) ? logged.verify : row.verify,
    decryptOnly: row.decryptOnly || logged.decryptOnly,
    rawSigning: row.rawSigning && logged.rawSigning,
  };
}

function readSettings(name: string, value: unknown): KeySettingsRow | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const { version, state, verify, decryptOnly, rawSigning } = value as Partial<Record<string, unknown>>;
  if (typeof version !== 'number' || typeof state !== 'string' || typeof verify !== 'string')
    return undefined;
  if (typeof decryptOnly !== 'boolean' || typeof rawSigning !== 'boolean') return undefined;
  return { name, version, state, verify, decryptOnly, rawSigning };
}

/** Rotations that operators stopped: what they kept from being used is not to be used by an older plan. */
export class RotationReplay implements Replayer {
  readonly #rows: RotationRows;
  /** By key. */
  readonly #stopped = new Restrictions<'paused' | 'rolled-back'>();

  constructor(rows: RotationRows) {
    this.#rows = rows;
  }

  look(entry: Entry): void {
    const { kind, key, operation } = entry;
    if (kind !== 'method' || key === undefined) return;
    if (operation === 'Admin.PauseRotation') this.#stopped.forbid(key, 'paused', entry);
    if (operation === 'Admin.RollBackRotation') this.#stopped.forbid(key, 'rolled-back', entry);
    if (operation === 'Admin.ResumeRotation') this.#stopped.allow(key, entry);
  }

  settle(differences: Differences): void {
    const rows = new Map(this.#rows.all().map((row) => [row.key, row]));
    for (const { about, value, ...place } of this.#stopped.held()) {
      const row = rows.get(about);
      // A later step is one of another rotation, or of this one after it went on.
      if (row === undefined || row.since >= Date.parse(place.time)) continue;
      if (value === 'rolled-back') this.#rows.end(about);
      else if (row.isPaused) continue;
      else this.#rows.change({ ...row, isPaused: true });
      differences.add('rotation', about, place);
    }
  }
}

/**
 * Plans to destroy versions: what was taken back and scheduled anew is not destroyed by an older one. Without a plan the broker makes
 * one, with the whole time to take it back.
 */
export class DestructionReplay implements Replayer {
  readonly #keys: KeyRows;
  readonly #plans: DestructionRows;
  /** By the leaf index of their beginning; the state was changed between that and the end. */
  readonly #scheduled = new Map<unknown, Place & { readonly id: string; endedAt?: string }>();

  constructor(keys: KeyRows, plans: DestructionRows) {
    this.#keys = keys;
    this.#plans = plans;
  }

  look(entry: Entry): void {
    const { kind, key, operation, subject, leaf, time, detail } = entry;
    // What the broker itself has on record there is how a plan is carried out.
    if (kind !== 'method' || operation !== 'Admin.DestroyKeyVersion' || subject === 'lastmile') return;
    const stage = stageOf(entry);
    if (stage === 'begun')
      this.#scheduled.set(leaf, { id: `${key}#${detail?.['version']}`, ...placeOf(entry) });
    const begun = this.#scheduled.get(detail?.['begun']);
    if (begun !== undefined) begun.endedAt = time;
    if (stage === 'not-made') this.#scheduled.delete(detail?.['begun']);
  }

  settle(differences: Differences): void {
    const newest = new Map([...this.#scheduled.values()].map((scheduled) => [scheduled.id, scheduled]));
    if (newest.size === 0) return;
    const planned = new Set(this.#plans.all().map(({ key, version }) => `${key}#${version}`));
    for (const { name, version, state, stateSince } of this.#keys.all()) {
      const id = `${name}#${version}`;
      const last = newest.get(id);
      if (last === undefined || state !== 'destroy-scheduled' || !planned.has(id)) continue;
      // The state has seen it. A clock that was set back says so of none.
      if (last.time <= stateSince && stateSince <= (last.endedAt ?? stateSince)) continue;
      this.#plans.end(name, version);
      differences.add('destruction', id, last);
    }
  }
}

/** What may have been made without an entry between a reservation that was lost and the end of the log: a block. */
const UNTOLD = 65_536;

interface Made extends Place {
  readonly name: string;
  readonly version: number;
  readonly isSymmetric: boolean;
  readonly count: number;
}

/** How often each key has encrypted: what the log shows as made was made, whatever the state says was reserved. */
export class EncryptionReplay implements Replayer {
  readonly #keys: KeyRows;
  readonly #rows: EncryptionRows;
  readonly #made = new Map<string, Made>();

  constructor(keys: KeyRows, rows: EncryptionRows) {
    this.#keys = keys;
    this.#rows = rows;
  }

  look(entry: Entry): void {
    const { kind, key, version, operation, algorithm } = entry;
    const isProof = kind === 'key-proof';
    if (!isProof && (kind !== 'key-use' || !ENCRYPTING.has(operation))) return;
    if (key === undefined || version === undefined) return;
    // An attempt counts, whatever came of it.
    const more = isProof ? 1 : (entry.attempts?.length ?? 0);
    const id = `${key}#${version}`;
    const { count = 0, isSymmetric = false } = this.#made.get(id) ?? {};
    this.#made.set(id, {
      name: key,
      version,
      isSymmetric: isSymmetric || algorithm === 'A256GCM',
      count: count + more,
      ...placeOf(entry),
    });
  }

  settle(differences: Differences): void {
    for (const [id, { name, version, isSymmetric, count, ...place }] of this.#made) {
      if (!(this.#keys.isSymmetric(name, version) ?? isSymmetric)) continue;
      const row = this.#rows.count(name, version);
      const used = row.used + count;
      const isBehind = used > row.reserved;
      const reserved = isBehind ? used + UNTOLD : row.reserved;
      this.#rows.putCount({ name, version, used, reserved });
      if (isBehind) differences.add('encryptions', id, place);
    }
  }
}
