/** Restores token data from the audit log: drains, quarantines, logins, serials and replicas. */

import { redactPinCommand } from '../../../hsm-adapters/pin-command-name.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { KeyRows } from '../../state/tables/key-rows.ts';
import type { DeviceRow, KnownTokenRows, TokenRows } from '../../state/tables/token-rows.ts';
import type { Replayer, StateDifferences } from './differences.ts';
import { type EntryPosition, entryPosition, Restrictions, stageOf } from './restrictions.ts';

/** Restores operator drains, and quarantines of tokens that returned wrong results. */
export class TokenReplay implements Replayer {
  readonly #rows: TokenRows;
  readonly #drained = new Restrictions<undefined>();
  /** Keyed by serial number. */
  readonly #findings = new Restrictions<string>();

  constructor(rows: TokenRows) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    if (entry.kind !== 'token') return;
    const { token, finding } = entry.detail ?? {};
    if (typeof token !== 'string' || token === '') return;
    switch (entry.operation) {
      case 'Admin.DrainToken':
        this.#drained.forbid(token, undefined, entry);
        return;
      case 'Admin.UndrainToken':
        this.#drained.allow(token, entry);
        return;
      case 'quarantine':
        // In a quarantine entry, `deny` is the verdict on the token. It does not mean that the change was denied.
        this.#findings.forbid(token, typeof finding === 'string' ? finding : '', {
          ...entry,
          decision: 'allow',
        });
        return;
      case 'quarantine-cleared':
        this.#findings.allow(token, entry);
        return;
      default:
        return;
    }
  }

  settle(differences: StateDifferences): void {
    const drained = this.#rows.drains();
    for (const { about, ...place } of this.#drained.held()) {
      if (drained.has(about)) continue;
      this.#rows.putDrain(about);
      differences.add('drain', about, place);
    }
    for (const { about, ...place } of this.#drained.lifted())
      if (drained.has(about)) differences.add('lifted', `drain of ${about}`, place);
    for (const { about, value, ...place } of this.#findings.held()) {
      if (this.#rows.finding(about) !== undefined) continue;
      this.#rows.putFinding(about, value);
      differences.add('quarantine', about, place);
    }
    for (const { about, ...place } of this.#findings.revived((serial) => this.#rows.findingTime(serial))) {
      differences.add('lifted', `finding against ${about}`, place);
    }
  }
}

interface Attempt extends EntryPosition {
  readonly serial: string;
  readonly pin: string;
  readonly outcome: 'unfinished' | 'rejected' | 'clear';
  /** 0 for entries from versions that did not number attempts. */
  readonly number: number;
}

const OUTCOMES: Readonly<Record<string, Attempt['outcome']>> = {
  login: 'unfinished',
  'login-accepted': 'clear',
  'login-deferred': 'clear',
  'login-rejected': 'rejected',
};

/** Restores login attempts. A PIN must not be retried if it was rejected or its outcome is unknown. */
export class LoginReplay implements Replayer {
  readonly #rows: TokenRows;
  readonly #last = new Map<string, Attempt>();

  constructor(rows: TokenRows) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    if (entry.kind !== 'token') return;
    const { token, pin: said, attempt } = entry.detail ?? {};
    if (typeof token !== 'string') return;
    if (entry.operation === 'login-cleared') {
      for (const [about, last] of this.#last)
        if (last.serial === token)
          this.#last.set(about, { ...last, outcome: 'clear', ...entryPosition(entry) });
      return;
    }
    const outcome = OUTCOMES[entry.operation];
    if (outcome === undefined || typeof said !== 'string') return;
    const pin = redactPinCommand(said);
    const number = typeof attempt === 'number' ? attempt : 0;
    this.#last.set(`${token} ${pin}`, { serial: token, pin, outcome, number, ...entryPosition(entry) });
  }

  settle(differences: StateDifferences): void {
    for (const { serial, pin, outcome, number, ...place } of this.#last.values()) {
      if (outcome === 'clear') continue;
      const row = this.#rows.lastLogin(serial, pin);
      // The ledger is written before the log, so it is authoritative for any attempt that it contains.
      const isBehind = row === undefined || row.number < number;
      const lacksOutcome = row?.number === number && row.outcome === 'unfinished' && outcome === 'rejected';
      if (!isBehind && !lacksOutcome) continue;
      this.#rows.putLogin(serial, pin, outcome, number);
      differences.add('login', `${serial} with ${pin}`, place);
    }
  }
}

/** Restores the mapping from labels to tokens, so that a replacement token's PIN is never sent to the old token. */
export class KnownTokenReplay implements Replayer {
  readonly #rows: KnownTokenRows;
  /** Keyed by the token's name in lastmile.yaml. */
  readonly #labels: ReadonlyMap<string, string>;
  readonly #last = new Map<string, EntryPosition & { readonly serial: string; readonly isKnown: boolean }>();

  constructor(rows: KnownTokenRows, labels: ReadonlyMap<string, string>) {
    this.#rows = rows;
    this.#labels = labels;
  }

  replayEntry(entry: Entry): void {
    const { operation, detail: { name, token } = {} } = entry;
    if (entry.kind !== 'token' || (operation !== 'known' && operation !== 'login-accepted')) return;
    if (typeof name !== 'string' || typeof token !== 'string') return;
    // Fall back to login entries for logs that have no `known` entries.
    const isKnown = operation === 'known';
    if (isKnown || this.#last.get(name)?.isKnown !== true)
      this.#last.set(name, { serial: token, isKnown, ...entryPosition(entry) });
  }

  settle(differences: StateDifferences): void {
    for (const [name, { serial, leafIndex, time }] of this.#last) {
      const label = this.#labels.get(name);
      if (label === undefined || this.#rows.knownSerial(name, label) === serial) continue;
      this.#rows.putKnownSerial(name, label, serial);
      differences.add('known-token', `${name}: ${serial}`, { leafIndex, time });
    }
  }
}

/** Restores the last accepted firmware and mode, so that a drained token cannot return with its old firmware. */
export class DeviceReplay implements Replayer {
  readonly #rows: KnownTokenRows;
  readonly #last = new Map<string, EntryPosition & { readonly name: string; readonly device: DeviceRow }>();

  constructor(rows: KnownTokenRows) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    if (entry.kind !== 'token' || entry.operation !== 'device') return;
    const { name, token: serial, firmware, mode } = entry.detail ?? {};
    if (typeof name !== 'string' || typeof serial !== 'string') return;
    if (typeof firmware !== 'string' || typeof mode !== 'string') return;
    this.#last.set(`${name}: ${serial}`, {
      name,
      device: { serial, firmware, mode },
      ...entryPosition(entry),
    });
  }

  settle(differences: StateDifferences): void {
    for (const [about, { name, device, ...place }] of this.#last)
      if (this.#rows.putDevice(name, device)) differences.add('device', about, place);
  }
}

/** Restores replicas added by `keys bind`, so that no version is reported destroyed while a token still has it. */
export class RestoredReplicaReplay implements Replayer {
  readonly #rows: KeyRows;
  readonly #bound: Entry[] = [];

  constructor(rows: KeyRows) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    if (entry.operation === 'Admin.BindKeyVersion' && stageOf(entry) === 'made') this.#bound.push(entry);
  }

  settle(differences: StateDifferences): void {
    for (const entry of this.#bound) {
      const { key = '', detail: { version, copyOf, serial } = {} } = entry;
      if (typeof version !== 'number' || typeof copyOf !== 'string' || typeof serial !== 'string') continue;
      if (this.#rows.addReplica(key, version, copyOf, serial))
        differences.add('restored-replica', `${key}#${version} on ${serial}`, entryPosition(entry));
    }
  }
}

/** Replays the removal of replicas on decommissioned tokens. */
export class ReplicaReplay implements Replayer {
  readonly #rows: KeyRows;
  /** The removed key versions, or `all`, keyed by serial number. */
  readonly #gone = new Map<string, EntryPosition & { readonly keys: ReadonlySet<string> | 'all' }>();

  constructor(rows: KeyRows) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    if (entry.operation !== 'Admin.TakeOffReplicas' || stageOf(entry) === undefined) return;
    const { token, takenOff, count } = entry.detail ?? {};
    if (typeof token !== 'string' || !Array.isArray(takenOff) || entry.performed === 'no') return;
    const before = this.#gone.get(token)?.keys;
    // A truncated list means that most of the token's replicas were removed, so remove them all.
    const isCut = typeof count === 'number' && count > takenOff.length;
    const keys = isCut || before === 'all' ? 'all' : new Set([...(before ?? []), ...takenOff.map(String)]);
    this.#gone.set(token, { keys, ...entryPosition(entry) });
  }

  settle(differences: StateDifferences): void {
    for (const [serial, { keys, leafIndex, time }] of this.#gone) {
      const taken = this.#rows.replicasOn(serial).filter((id) => keys === 'all' || keys.has(id));
      if (taken.length === 0) continue;
      const versions = taken.map((id) => {
        const at = id.lastIndexOf('#');
        return { name: id.slice(0, at), version: Number(id.slice(at + 1)) };
      });
      this.#rows.takeOff(serial, versions, time);
      for (const id of taken) differences.add('replica', `${id} on ${serial}`, { leafIndex, time });
    }
  }
}
