/** Puts what is known of tokens back into the state from the log: drains, findings, logins, serials and replicas. */

import { withoutArguments } from '../../../hsm-adapters/pin-command-name.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { KeyRows } from '../../state/tables/key-rows.ts';
import type { DeviceRow, KnownTokenRows, TokenRows } from '../../state/tables/token-rows.ts';
import type { Differences, Replayer } from './differences.ts';
import { type Place, placeOf, Restrictions, stageOf } from './restrictions.ts';

/** Tokens that an operator took out of service, and those that returned wrong bytes. */
export class TokenReplay implements Replayer {
  readonly #rows: TokenRows;
  readonly #drained = new Restrictions<undefined>();
  /** By serial. */
  readonly #findings = new Restrictions<string>();

  constructor(rows: TokenRows) {
    this.#rows = rows;
  }

  look(entry: Entry): void {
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
        // What the broker itself found: `deny` is what it says of the token.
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

  settle(differences: Differences): void {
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
    for (const { about, ...place } of this.#findings.lifted())
      if (this.#rows.finding(about) !== undefined)
        differences.add('lifted', `finding against ${about}`, place);
  }
}

interface Attempt extends Place {
  readonly serial: string;
  readonly pin: string;
  readonly outcome: 'unfinished' | 'rejected' | 'clear';
  /** 0: of a broker that did not number them. */
  readonly number: number;
}

const OUTCOMES: Readonly<Record<string, Attempt['outcome']>> = {
  login: 'unfinished',
  'login-accepted': 'clear',
  'login-rejected': 'rejected',
};

/** Attempts to log in: a PIN that was refused is not to be tried again, nor one of which nobody knows what became. */
export class LoginReplay implements Replayer {
  readonly #rows: TokenRows;
  readonly #last = new Map<string, Attempt>();

  constructor(rows: TokenRows) {
    this.#rows = rows;
  }

  look(entry: Entry): void {
    if (entry.kind !== 'token') return;
    const { token, pin: said, attempt } = entry.detail ?? {};
    if (typeof token !== 'string') return;
    if (entry.operation === 'login-cleared') {
      for (const [about, last] of this.#last)
        if (last.serial === token) this.#last.set(about, { ...last, outcome: 'clear', ...placeOf(entry) });
      return;
    }
    const outcome = OUTCOMES[entry.operation];
    if (outcome === undefined || typeof said !== 'string') return;
    const pin = withoutArguments(said);
    const number = typeof attempt === 'number' ? attempt : 0;
    this.#last.set(`${token} ${pin}`, { serial: token, pin, outcome, number, ...placeOf(entry) });
  }

  settle(differences: Differences): void {
    for (const { serial, pin, outcome, number, ...place } of this.#last.values()) {
      if (outcome === 'clear') continue;
      const row = this.#rows.lastLogin(serial, pin);
      // The ledger is written first: one that knows this attempt knows better what became of it, if anything did.
      const isBehind = row === undefined || row.number < number;
      const lacksOutcome = row?.number === number && row.outcome === 'unfinished' && outcome === 'rejected';
      if (!isBehind && !lacksOutcome) continue;
      this.#rows.putLogin(serial, pin, outcome, number);
      differences.add('login', `${serial} with ${pin}`, place);
    }
  }
}

/** Which token a label stands for: the PIN of one that has taken its place by an operator's word is not for the old one. */
export class KnownTokenReplay implements Replayer {
  readonly #rows: KnownTokenRows;
  /** By name in lastmile.yaml. */
  readonly #labels: ReadonlyMap<string, string>;
  readonly #last = new Map<string, Place & { readonly serial: string; readonly isKnown: boolean }>();

  /** @param labels of the configured tokens, by name */
  constructor(rows: KnownTokenRows, labels: ReadonlyMap<string, string>) {
    this.#rows = rows;
    this.#labels = labels;
  }

  look(entry: Entry): void {
    const { operation, detail: { name, token } = {} } = entry;
    if (entry.kind !== 'token' || (operation !== 'known' && operation !== 'login-accepted')) return;
    if (typeof name !== 'string' || typeof token !== 'string') return;
    // Of a broker that does not say which it knows, the logins tell.
    const isKnown = operation === 'known';
    if (isKnown || this.#last.get(name)?.isKnown !== true)
      this.#last.set(name, { serial: token, isKnown, ...placeOf(entry) });
  }

  settle(differences: Differences): void {
    for (const [name, { serial, leafIndex, time }] of this.#last) {
      const label = this.#labels.get(name);
      if (label === undefined || this.#rows.knownSerial(name, label) === serial) continue;
      this.#rows.putKnownSerial(name, label, serial);
      differences.add('known-token', `${name}: ${serial}`, { leafIndex, time });
    }
  }
}

/** Firmware and mode as they were last let in: an older state would let a drained token come back with the firmware of before. */
export class DeviceReplay implements Replayer {
  readonly #rows: KnownTokenRows;
  readonly #last = new Map<string, Place & { readonly name: string; readonly device: DeviceRow }>();

  constructor(rows: KnownTokenRows) {
    this.#rows = rows;
  }

  look(entry: Entry): void {
    if (entry.kind !== 'token' || entry.operation !== 'device') return;
    const { name, token: serial, firmware, mode } = entry.detail ?? {};
    if (typeof name !== 'string' || typeof serial !== 'string') return;
    if (typeof firmware !== 'string' || typeof mode !== 'string') return;
    this.#last.set(`${name}: ${serial}`, { name, device: { serial, firmware, mode }, ...placeOf(entry) });
  }

  settle(differences: Differences): void {
    for (const [about, { name, device, ...place }] of this.#last)
      if (this.#rows.putDevice(name, device)) differences.add('device', about, place);
  }
}

/** Replicas that `keys bind` added: a state without them would call a version destroyed while a token has it. */
export class RestoredReplicaReplay implements Replayer {
  readonly #rows: KeyRows;
  readonly #bound: Entry[] = [];

  constructor(rows: KeyRows) {
    this.#rows = rows;
  }

  look(entry: Entry): void {
    if (entry.operation === 'Admin.BindKeyVersion' && stageOf(entry) === 'made') this.#bound.push(entry);
  }

  settle(differences: Differences): void {
    for (const entry of this.#bound) {
      const { key = '', detail: { version, copyOf, serial } = {} } = entry;
      if (typeof version !== 'number' || typeof copyOf !== 'string' || typeof serial !== 'string') continue;
      if (this.#rows.addReplica(key, version, copyOf, serial))
        differences.add('restored-replica', `${key}#${version} on ${serial}`, placeOf(entry));
    }
  }
}

/** Replicas on tokens that are gone for good. */
export class ReplicaReplay implements Replayer {
  readonly #rows: KeyRows;
  /** By serial: the keys, or all. */
  readonly #gone = new Map<string, Place & { readonly keys: ReadonlySet<string> | 'all' }>();

  constructor(rows: KeyRows) {
    this.#rows = rows;
  }

  look(entry: Entry): void {
    if (entry.operation !== 'Admin.TakeOffReplicas' || stageOf(entry) === undefined) return;
    const { token, takenOff, count } = entry.detail ?? {};
    if (typeof token !== 'string' || !Array.isArray(takenOff) || entry.performed === 'no') return;
    const before = this.#gone.get(token)?.keys;
    // Named as far as there was room: then it was most of them, and all are not too many.
    const isCut = typeof count === 'number' && count > takenOff.length;
    const keys = isCut || before === 'all' ? 'all' : new Set([...(before ?? []), ...takenOff.map(String)]);
    this.#gone.set(token, { keys, ...placeOf(entry) });
  }

  settle(differences: Differences): void {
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
