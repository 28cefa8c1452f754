/**
 * Keeps the date of each PIN, and shares it with the cluster in heartbeats. The dates are in a state file, because the
 * audit log is pruned, and a table would stop every broker's rollback.
 */

import { z } from 'zod';
import { profileOf } from '../../../../hsm-adapters/profiles/token-profile.ts';
import { SerialWork } from '../../../base/serial-work.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import { isFutureDated, type ScheduleClock } from '../../../common/schedule-clock.ts';
import { loadStateFile } from '../../../common/state-files/load.ts';
import { statePath } from '../../../common/state-files/names.ts';
import { PIN_DATE } from '../../../common/state-files/schemas.ts';
import { STATE_FILES } from '../../../common/state-files/table.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import type { Cluster } from '../../../state/cluster/cluster.ts';
import type { PinRows } from '../../../state/tables/pin-rows.ts';
import type { KnownTokenRows } from '../../../state/tables/token-rows.ts';
import type { SwappingToken } from '../workers/swapping-token.ts';
import { ownerId, type PinDate, type PinOwner, revisionAfter, supersedes } from './pin-date.ts';
import { EARLIEST_PLAUSIBLE, type PinChange, type PinHistory } from './pin-history.ts';

const REPORT = 'pin-dates';
const REPORTED = z.array(z.unknown()).catch([]);
/** A date that is further ahead comes from a wrong clock, and must not silence the alarm until then. */
const MAX_AHEAD_MS = 86_400_000;

type Token = Pick<SwappingToken, 'name' | 'settings' | 'knownSerial'>;

/** `TokenStatus.pin_state` in admin.proto describes the states. */
export type PinAge =
  | { readonly state: 'exempt' | 'unused' | 'unknown'; readonly date?: undefined }
  | { readonly state: 'young' | 'old' | 'future'; readonly date: PinDate };

interface Stored {
  readonly dates: readonly PinDate[];
  readonly examined: Iterable<readonly [string, number]>;
}

interface PinDatesOptions {
  readonly directory: string;
  readonly tokens: () => readonly Token[];
  readonly history: PinHistory;
  readonly rows: Pick<PinRows, 'all'>;
  readonly known: Pick<KnownTokenRows, 'devices'>;
  readonly cluster: Pick<Cluster, 'report' | 'peers' | 'announce'> | undefined;
  readonly clock: Pick<ScheduleClock, 'now'>;
  readonly maxAgeMs: () => number;
  readonly log: Log;
}

export class PinDates {
  readonly #options: PinDatesOptions;
  readonly #file: string;
  /** By `ownerId`. It keeps removed devices, whose dates pass to their replacements. */
  readonly #dates = new Map<string, PinDate>();
  /** By serial, the last revision of its `PinRow` that the dates account for. */
  readonly #examined: Map<string, number>;
  readonly #work = new SerialWork();
  readonly #saving = new SerialWork();
  #hasReadDeclarations = false;
  #isSaved = true;
  #failure = '';
  #isClosed = false;

  static async open(options: PinDatesOptions): Promise<PinDates> {
    const file = statePath(options.directory, 'pinDates');
    return new PinDates(options, file, await loadStateFile(STATE_FILES.pinDates, file, { log: options.log }));
  }

  private constructor(options: PinDatesOptions, file: string, stored: Stored) {
    this.#options = options;
    this.#file = file;
    this.#examined = new Map(stored.examined);
    for (const date of stored.dates) this.#dates.set(ownerId(date), date);
    // Never disposed, so that a stopped member's last heartbeat still has its dates.
    options.cluster?.report(REPORT, () => this.#owners().flatMap((owner) => this.#dateOf(owner) ?? []));
  }

  /** Answers from memory. */
  ageOf({ name }: Pick<Token, 'name'>): PinAge {
    const token = this.#options.tokens().find((one) => one.name === name);
    if (token === undefined) return { state: 'unused' };
    if (isExempt(token)) return { state: 'exempt' };
    const owner = ownerOf(token);
    if (owner === undefined) return { state: 'unused' };
    const date = this.#dateOf(owner);
    if (date === undefined) return { state: 'unknown' };
    const ageMs = this.#options.clock.now() - date.since;
    if (ageMs < -MAX_AHEAD_MS) return { state: 'future', date };
    return { state: ageMs > this.#options.maxAgeMs() ? 'old' : 'young', date };
  }

  /** Learns of new tokens, completed changes and the peers' dates. It reads the log only after a change. Never rejects. */
  refresh(): Promise<void> {
    return this.#work.enqueue(async () => {
      try {
        if (this.#isClosed) return;
        this.#learnFromPeers();
        await this.#learnFromHistory();
        if (!this.#isSaved) await this.#save();
        this.#failure = '';
      } catch (error) {
        this.#reportFailure(String(error));
      }
    });
  }

  /** Returns the date that records a change at `since`. It has no effect until it is given to `declare`. */
  async declaration(owner: PinOwner, since: number): Promise<PinDate> {
    await this.refresh();
    const revision = revisionAfter(this.#dateOf(owner), this.#options.clock.now());
    return { ...owner, since, basis: 'declared', revision };
  }

  /** Takes effect once it is durable. @throws a system error */
  declare(date: PinDate): Promise<void> {
    return this.#work.enqueue(async () => {
      await this.#save(date);
      this.#learn(date);
    });
  }

  /** Does not wait for a query of the log, whose result the next start finds again. */
  close(): Promise<void> {
    this.#isClosed = true;
    return this.#saving.settled();
  }

  #learnFromPeers(): void {
    const own = new Set(this.#owners().map(ownerId));
    for (const { reports } of this.#options.cluster?.peers() ?? []) {
      for (const reported of REPORTED.parse(reports[REPORT])) {
        const { data } = PIN_DATE.safeParse(reported);
        if (data !== undefined && own.has(ownerId(data))) this.#learn(data);
      }
    }
  }

  async #learnFromHistory(): Promise<void> {
    const { tokens, rows, history } = this.#options;
    const rowNumbers = new Map(rows.all().map(({ serial, number }) => [serial, number]));
    for (const token of [...tokens()]) {
      const owner = ownerOf(token);
      if (owner === undefined) continue;
      const examined = this.#examined.get(owner.serial);
      if (examined === undefined || this.#dateOf(owner) === undefined) {
        await this.#dateNewPin(token.name, owner);
      } else if ((rowNumbers.get(owner.serial) ?? 0) > examined) {
        await this.#findChanges(owner);
      }
    }
    if (this.#hasReadDeclarations) return;
    for (const date of await history.declarations()) this.#learn(date);
    this.#hasReadDeclarations = true;
  }

  /** A replacement device is sent its predecessor's PIN, so it inherits that PIN's date. */
  async #dateNewPin(name: string, owner: PinOwner): Promise<void> {
    const { known, history, clock } = this.#options;
    const firstUse = (await history.firstUse(owner.serial)) ?? clock.now();
    if (firstUse < EARLIEST_PLAUSIBLE) return;
    for (const { serial } of known.devices(name).filter((device) => device.serial !== owner.serial)) {
      const inherited = await this.#dateOfEarlierDevice({ serial, role: owner.role });
      if (inherited !== undefined && inherited.since <= firstUse) this.#learn({ ...inherited, ...owner });
    }
    await this.#findChanges(owner);
    this.#learn(firstUseDate(owner, firstUse));
  }

  async #dateOfEarlierDevice(owner: PinOwner): Promise<PinDate | undefined> {
    const firstUse = await this.#options.history.firstUse(owner.serial);
    if (firstUse !== undefined) this.#learn(firstUseDate(owner, firstUse));
    await this.#findChanges(owner);
    return this.#dateOf(owner);
  }

  async #findChanges(owner: PinOwner): Promise<void> {
    const examined = this.#examined.get(owner.serial);
    const { changes, lastRow } = await this.#options.history.changes(owner.serial, examined ?? 0);
    for (const change of changes) this.#learnChange(owner, change);
    if (lastRow === examined) return;
    this.#examined.set(owner.serial, lastRow);
    this.#isSaved = false;
  }

  #learnChange(owner: PinOwner, { oldWorkedAt, at }: PinChange): void {
    const { clock } = this.#options;
    const known = this.#dateOf(owner);
    // A member follows a change late, or an operator selects `next_pin` once more.
    if (known?.basis === 'changed' && oldWorkedAt <= known.since && known.since <= at) return;
    const followsFastClock = isFutureDated(known?.revision ?? 0, clock) && !isFutureDated(at, clock);
    const revision = followsFastClock ? revisionAfter(known, at) : at;
    this.#learn({ ...owner, since: at, basis: 'changed', revision });
  }

  #learn(date: PinDate): void {
    if (this.#isClosed || !supersedes(date, this.#dateOf(date))) return;
    this.#dates.set(ownerId(date), date);
    this.#isSaved = false;
    this.#options.cluster?.announce();
  }

  /** @param added a date that is not in effect yet */
  async #save(added?: PinDate): Promise<void> {
    if (this.#isClosed) throw new Error('the broker is stopping');
    const dates = new Map(this.#dates);
    if (added !== undefined && supersedes(added, this.#dateOf(added))) dates.set(ownerId(added), added);
    const content = JSON.stringify({ dates: [...dates.values()], examined: [...this.#examined] });
    await this.#saving.enqueue(() => replaceFile(this.#file, content));
    this.#isSaved = true;
  }

  #reportFailure(error: string): void {
    if (this.#isClosed || error === this.#failure) return;
    this.#failure = error;
    this.#options.log('warn', STATE_FILES.pinDates.damaged.warning, { error });
  }

  #owners(): PinOwner[] {
    return this.#options.tokens().flatMap((token) => ownerOf(token) ?? []);
  }

  #dateOf(owner: PinOwner): PinDate | undefined {
    return this.#dates.get(ownerId(owner));
  }
}

/** True if the token has no PIN, or its module ignores the PIN. */
export function isExempt(token: Pick<Token, 'settings'>): boolean {
  return token.settings.pin.kind === 'none' || profileOf(token)?.login.isIgnored === true;
}

/** Returns undefined if the token is exempt, or was never reached. */
export function ownerOf(token: Token): PinOwner | undefined {
  if (isExempt(token) || token.knownSerial === undefined) return undefined;
  return { serial: token.knownSerial, role: token.settings.role ?? 'user' };
}

function firstUseDate(owner: PinOwner, since: number): PinDate {
  return { ...owner, since, basis: 'first-use', revision: 0 };
}
