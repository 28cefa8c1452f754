/** Restores key settings, stopped rotations, rescheduled destructions and encryption counts from the audit log. */

import { ENCRYPTING } from '../../../policy/operations.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { DestructionRows } from '../../state/tables/destruction-rows.ts';
import type { EncryptionRows } from '../../state/tables/encryption-rows.ts';
import {
  isRolledBack,
  type KeyRows,
  type KeySettingsRow,
  SUSPENDED_DEACTIVATED,
} from '../../state/tables/key-rows.ts';
import type { RotationRows } from '../../state/tables/rotation-rows.ts';
import type { Replayer, StateDifferences } from './differences.ts';
import { type EntryPosition, entryPosition, Restrictions, stageOf } from './restrictions.ts';

/** Ordered from strictest to least strict. */
const VERIFICATIONS: readonly string[] = ['always', 'sampled', 'never'];
/** Stands for a version that a rollback deactivated, which allows more than a suspended one. */
const ROLLED_BACK = 'rolled-back';
/** In lifecycle order. Replay never moves back from `suspended`, so an operator must resume the version again. */
const STATES: readonly string[] = [
  'pre-activation',
  'active',
  ROLLED_BACK,
  'suspended',
  'deactivated',
  SUSPENDED_DEACTIVATED,
  'compromised-decrypts',
  'compromised',
  'destroy-scheduled',
  'destroying',
  'destroyed',
];
/** The states that an operator can reverse. */
const REVERSIBLE_STATES: readonly string[] = [
  ROLLED_BACK,
  'suspended',
  SUSPENDED_DEACTIVATED,
  'destroy-scheduled',
];

/** Restores `state`, `verify`, `decrypt_only` and `raw_signing`, which every change's entry carries in `settings`. */
export class KeySettingsReplay implements Replayer {
  readonly #rows: KeyRows;
  readonly #last = new Map<string, EntryPosition & { readonly settings: KeySettingsRow }>();
  /** Unfinished changes, by the leaf index of their first entry. An interrupted retirement counts as complete. */
  readonly #begun = new Map<unknown, EntryPosition & Pick<KeySettingsRow, 'name' | 'version' | 'state'>>();

  /** When each version was marked compromised, regardless of its later states. */
  readonly #compromised: (readonly [name: string, version: number, at: string])[] = [];

  constructor(rows: KeyRows) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    if (entry.kind !== 'method' || entry.key === undefined) return;
    const stage = stageOf(entry);
    const detail = entry.detail ?? {};
    const { version, begun, token, durable, rolledBack } = detail;
    const state = stateIn(detail);
    // A restriction that could not be stored ends without `settings`, so its first entry still counts.
    if ((stage === 'made' && durable !== 'no') || stage === 'not-made') this.#begun.delete(begun);
    else if (stage === 'begun' && typeof version === 'number') {
      const change = { name: entry.key, version, ...entryPosition(entry) };
      // The entry that begins `destroying` proves nothing, since a freeze or `keys resume` can still precede the
      // change. A per-token entry is written only after the change, so it counts regardless of that step's outcome.
      if (entry.operation === 'Admin.DestroyKeyVersion' && token !== undefined)
        this.#begun.set(`${entry.key}#${version}`, { ...change, state: 'destroying' });
      else if (typeof state === 'string' && state !== 'destroying')
        this.#begun.set(entry.leaf, { ...change, state: rolledBack === true ? ROLLED_BACK : state });
    }
    if (stage !== 'made') return;
    const logged = readSettings(entry.key, entry.detail?.['settings']);
    const settings = logged && rolledBack === true ? { ...logged, state: ROLLED_BACK } : logged;
    if (settings?.state.startsWith('compromised') === true)
      this.#compromised.push([settings.name, settings.version, entry.time]);
    if (settings !== undefined)
      this.#last.set(`${settings.name}#${settings.version}`, { settings, ...entryPosition(entry) });
  }

  settle(differences: StateDifferences): void {
    for (const { name, version, state, leafIndex, time } of this.#begun.values()) {
      const id = `${name}#${version}`;
      const last = this.#last.get(id);
      const known = last?.settings ?? this.#stored(name, version);
      if (known === undefined || STATES.indexOf(state) <= STATES.indexOf('active')) continue;
      // A later entry reversed this change.
      if (REVERSIBLE_STATES.includes(state) && last !== undefined && last.leafIndex > leafIndex) continue;
      if (state.startsWith('compromised')) this.#compromised.push([name, version, time]);
      this.#last.set(id, { settings: { ...known, state: later(known.state, state) }, leafIndex, time });
    }
    for (const [id, { settings, ...place }] of this.#last) {
      const row = this.#stored(settings.name, settings.version);
      if (row === undefined) {
        this.#rows.putLostVersion(settings.name, settings.version);
        differences.add('unknown-key', id, place);
        continue;
      }
      const stricter = strictest(row, settings);
      if (JSON.stringify(stricter) === JSON.stringify(row)) continue;
      // Only a change of state clears the mark of a rollback.
      if (row.state === ROLLED_BACK && stricter.state === 'deactivated')
        this.#rows.putSettings({ ...row, state: 'suspended' }, place.time);
      this.#put(stricter, place.time);
      differences.add('key-settings', id, place);
    }
    for (const compromised of this.#compromised) this.#rows.putCompromised(...compromised);
  }

  #put(settings: KeySettingsRow, stateSince: string): void {
    if (settings.state === ROLLED_BACK) {
      this.#rows.putSettings({ ...settings, state: 'deactivated' }, { stateSince, stateMark: 'rolled-back' });
    } else {
      this.#rows.putSettings(settings, stateSince);
    }
  }

  #stored(name: string, version: number): KeySettingsRow | undefined {
    const row = this.#rows.settings(name, version);
    const isMarked =
      row?.state === 'deactivated' &&
      this.#rows.all(name).some((one) => one.version === version && isRolledBack(one));
    return isMarked ? { ...row, state: ROLLED_BACK } : row;
  }
}

function later(one: string, other: string): string {
  return STATES.indexOf(one) > STATES.indexOf(other) ? one : other;
}

/** Combines the later of the two states with the stricter value of every other setting. */
function strictest(row: KeySettingsRow, logged: KeySettingsRow): KeySettingsRow {
  return {
    ...row,
    // Use the log's state here, so that a stale state cannot carry out a cancelled destruction.
    state: row.state === 'destroy-scheduled' ? logged.state : later(row.state, logged.state),
    verify:
      VERIFICATIONS.indexOf(logged.verify) < VERIFICATIONS.indexOf(row.verify) ? logged.verify : row.verify,
    decryptOnly: row.decryptOnly || logged.decryptOnly,
    rawSigning: row.rawSigning && logged.rawSigning,
  };
}

function readSettings(name: string, value: unknown): KeySettingsRow | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const state = stateIn(value);
  const { version, verify, decryptOnly, rawSigning } = value as Partial<Record<string, unknown>>;
  if (typeof version !== 'number' || typeof state !== 'string' || typeof verify !== 'string')
    return undefined;
  if (typeof decryptOnly !== 'boolean' || typeof rawSigning !== 'boolean') return undefined;
  return { name, version, state, verify, decryptOnly, rawSigning };
}

/** Entries show every suspension as `suspended`, and that of a deactivated version with `deactivated: true` too. */
function stateIn({
  state,
  deactivated,
}: {
  readonly state?: unknown;
  readonly deactivated?: unknown;
}): unknown {
  return state === 'suspended' && deactivated === true ? SUSPENDED_DEACTIVATED : state;
}

/** Restores pauses and rollbacks, so that a stale state cannot activate a version that an operator held back. */
export class RotationReplay implements Replayer {
  readonly #rows: RotationRows;
  /** Keyed by key name. */
  readonly #stopped = new Restrictions<'paused' | 'rolled-back'>();

  constructor(rows: RotationRows) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    const { kind, key, operation } = entry;
    if (kind !== 'method' || key === undefined) return;
    if (operation === 'Admin.PauseRotation') this.#stopped.forbid(key, 'paused', entry);
    if (operation === 'Admin.RollBackRotation') this.#stopped.forbid(key, 'rolled-back', entry);
    if (operation === 'Admin.ResumeRotation') this.#stopped.allow(key, entry);
  }

  settle(differences: StateDifferences): void {
    const rows = new Map(this.#rows.all().map((row) => [row.key, row]));
    for (const { about, value, ...place } of this.#stopped.held()) {
      const row = rows.get(about);
      // A later step belongs to another rotation, or to this one after it resumed.
      if (row === undefined || row.since >= Date.parse(place.time)) continue;
      if (value === 'rolled-back') this.#rows.end(about);
      else if (row.isPaused) continue;
      else this.#rows.change({ ...row, isPaused: true });
      differences.add('rotation', about, place);
    }
  }
}

/** Drops stale plans, so that a rescheduled destruction gets a new plan with the full cancellation period. */
export class DestructionReplay implements Replayer {
  readonly #keys: KeyRows;
  readonly #plans: DestructionRows;
  /** Keyed by the leaf index of the first entry. The state changed between that entry and `endedAt`. */
  readonly #scheduled = new Map<unknown, EntryPosition & { readonly id: string; endedAt?: string }>();

  constructor(keys: KeyRows, plans: DestructionRows) {
    this.#keys = keys;
    this.#plans = plans;
  }

  replayEntry(entry: Entry): void {
    const { kind, key, operation, subject, leaf, time, detail } = entry;
    // The broker's own entries record the execution of a plan, not its scheduling.
    if (kind !== 'method' || operation !== 'Admin.DestroyKeyVersion' || subject === 'lastmile') return;
    const stage = stageOf(entry);
    if (stage === 'begun')
      this.#scheduled.set(leaf, { id: `${key}#${detail?.['version']}`, ...entryPosition(entry) });
    const begun = this.#scheduled.get(detail?.['begun']);
    if (begun !== undefined) begun.endedAt = time;
    if (stage === 'not-made') this.#scheduled.delete(detail?.['begun']);
  }

  settle(differences: StateDifferences): void {
    const newest = new Map([...this.#scheduled.values()].map((scheduled) => [scheduled.id, scheduled]));
    if (newest.size === 0) return;
    const planned = new Set(this.#plans.all().map(({ key, version }) => `${key}#${version}`));
    for (const { name, version, state, stateSince } of this.#keys.all()) {
      const id = `${name}#${version}`;
      const last = newest.get(id);
      if (last === undefined || state !== 'destroy-scheduled' || !planned.has(id)) continue;
      // The state already has this schedule. If the clock moved backwards the test fails, which safely drops the plan.
      if (last.time <= stateSince && stateSince <= (last.endedAt ?? stateSince)) continue;
      this.#plans.end(name, version);
      differences.add('destruction', id, last);
    }
  }
}

/** One reservation block: the most encryptions that may have run unaudited after a lost reservation. */
const UNAUDITED_MARGIN = 65_536;

interface EncryptionTally extends EntryPosition {
  readonly name: string;
  readonly version: number;
  readonly isSymmetric: boolean;
  readonly count: number;
}

/** Counts every attempt, regardless of its outcome, except those that only decrypted another's ciphertext. */
function encryptionsOf({ attempts = [] }: Entry): number {
  return attempts.filter(({ confirms }) => confirms !== true).length;
}

/** Restores encryption counts. Every encryption in the audit log counts, even beyond the state's reservation. */
export class EncryptionReplay implements Replayer {
  readonly #keys: KeyRows;
  readonly #rows: EncryptionRows;
  readonly #tallies = new Map<string, EncryptionTally>();

  constructor(keys: KeyRows, rows: EncryptionRows) {
    this.#keys = keys;
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    const { kind, key, version, operation, algorithm } = entry;
    const isProof = kind === 'key-proof';
    if (!isProof && (kind !== 'key-use' || !ENCRYPTING.has(operation))) return;
    if (key === undefined || version === undefined) return;
    const more = isProof ? 1 : encryptionsOf(entry);
    const id = `${key}#${version}`;
    const { count = 0, isSymmetric = false } = this.#tallies.get(id) ?? {};
    this.#tallies.set(id, {
      name: key,
      version,
      isSymmetric: isSymmetric || algorithm === 'A256GCM',
      count: count + more,
      ...entryPosition(entry),
    });
  }

  settle(differences: StateDifferences): void {
    for (const [id, { name, version, isSymmetric, count, ...place }] of this.#tallies) {
      if (!(this.#keys.isSymmetric(name, version) ?? isSymmetric)) continue;
      const row = this.#rows.count(name, version);
      const used = row.used + count;
      const isBehind = used > row.reserved;
      const reserved = isBehind ? used + UNAUDITED_MARGIN : row.reserved;
      this.#rows.putCount({ name, version, used, reserved });
      if (isBehind) differences.add('encryptions', id, place);
    }
  }
}
