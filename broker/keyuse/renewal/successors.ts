/**
 * Binds each renewed key to the first key that replaced it, as a bearer token is bound to its first holder.
 *
 * A row's digest is `renewal/WORKLOAD-DIGEST/FIRST-KEY/OLD-KEY`, and its holder is the new key. Keys are bound instead
 * of certificates, because a retry and `ca renew` give one key several certificates.
 *
 * A retry's certificate has a full lifetime, so a late retry gets a row too: `renewal/retries/WORKLOAD-DIGEST/FIRST-KEY/TIME`.
 * A 0.7.0 broker replicates, recovers and prunes those rows without reading them.
 */

import { hash } from 'node:crypto';
import { Failure } from '../../common/errors/failure.ts';
import { pruningTime, type ScheduleClock } from '../../common/schedule-clock.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { type BearerRow, BearerRows, latestBindings } from '../../state/tables/bearer-rows.ts';

const DAY_MS = 86_400_000;
/** How long a row outlasts the old certificate. It covers the key's other certificates: a retry's, or `ca renew`'s. */
export const KEPT_MS = { renewed: 30 * DAY_MS, first: 3650 * DAY_MS };
const KEY_LENGTH = 64;
/** Five minutes of the default lifetime. A retry that comes sooner has nearly the same expiry, and is not recorded. */
const LATE_RETRY_SHARE = 0.0005;
/** A host with this many late retries of one renewal may never get its certificate, so they postpone no alarm. */
const FUTILE_RETRIES = 3;

/** Identifies a line of renewals. Keys are given by `credentialKeyOf`. */
export interface LineId {
  readonly workload: string;
  readonly firstKey: string;
}

/** A line's recorded renewals, by the key that each replaced. */
export type LineHistory = ReadonlyMap<string, Pick<BearerRow, 'holder' | 'at'>>;

const digestOf = (workload: string): string => hash('sha256', workload, 'base64url');
const workloadPath = (workload: string): string => `renewal/${digestOf(workload)}`;
const linePath = ({ workload, firstKey }: LineId): string => `${workloadPath(workload)}/${firstKey}`;
const retriesPath = ({ workload, firstKey }: LineId): string =>
  `renewal/retries/${digestOf(workload)}/${firstKey}`;

export class Successors {
  readonly #store: StateStore;
  readonly #clock: ScheduleClock;
  readonly #lifetimeMs: () => number;

  constructor(store: StateStore, clock: ScheduleClock, lifetimeMs: () => number) {
    this.#store = store;
    this.#clock = clock;
    this.#lifetimeMs = lifetimeMs;
  }

  /** Reads the local replica. */
  historyOf(line: LineId): LineHistory {
    const rows = new BearerRows(this.#store).under(linePath(line));
    return new Map(rows.map(({ digest, holder, at }) => [digest.slice(-KEY_LENGTH), { holder, at }]));
  }

  hasRenewed(line: LineId): boolean {
    return new BearerRows(this.#store).last(`${linePath(line)}/${line.firstKey}`) !== undefined;
  }

  linesOf(workload: string): (LineId & { readonly renewedAt: number })[] {
    return latestBindings(this.#store, workloadPath(workload), KEY_LENGTH).map(({ name, at }) => {
      const line = { workload, firstKey: name };
      const retries = this.#retriesAfter(line, at);
      if (retries.length >= FUTILE_RETRIES) return { ...line, renewedAt: at };
      return { ...line, renewedAt: Math.max(at, ...retries) };
    });
  }

  /**
   * Durable and idempotent. Returns the binding's row, followed by the retry's if it recorded one, or undefined if
   * another key came first, at any member.
   * @throws Failure
   */
  async bind(
    line: LineId,
    oldKey: string,
    newKey: string,
    oldNotAfter: number,
  ): Promise<readonly BearerRow[] | undefined> {
    // One row of each line outlasts pruning, so that its stop stays known. A restore may have lost the first key's.
    const isFirst = oldKey === line.firstKey || this.historyOf(line).size === 0;
    const now = Math.floor(this.#clock.now());
    const binding = await this.#claim({
      digest: `${linePath(line)}/${oldKey}`,
      holder: newKey,
      at: now,
      expires: oldNotAfter + KEPT_MS[isFirst ? 'first' : 'renewed'],
    });
    if (binding === undefined) return undefined;
    const retries = this.#retriesAfter(line, binding.at);
    if (retries.length >= FUTILE_RETRIES) return [binding];
    const lastAttempt = Math.max(binding.at, ...retries);
    if (now - lastAttempt < LATE_RETRY_SHARE * this.#lifetimeMs()) return [binding];
    const retry = await this.#claim({
      digest: `${retriesPath(line)}/${now}`,
      holder: newKey,
      at: now,
      expires: binding.expires,
    });
    return retry === undefined ? [binding] : [binding, retry];
  }

  /** Only a line's latest renewal can be retried, so the retries after that renewal's time are its own. */
  #retriesAfter(line: LineId, time: number): number[] {
    const rows = new BearerRows(this.#store).under(retriesPath(line));
    return rows.map(({ at }) => at).filter((at) => at > time);
  }

  /** Returns the stored row, or undefined if it has another holder. @throws Failure */
  async #claim(row: Omit<BearerRow, 'number' | 'pod'>): Promise<BearerRow | undefined> {
    const claim = {
      ...row,
      pod: '',
      rebindsPerHour: 0,
      // Do not wait for an absent member's lost records: every certificate could expire meanwhile.
      issuedAt: Number.MAX_SAFE_INTEGER,
    };
    try {
      const [result] = await portOf(BearerRows, this.#store).bind([[claim]], pruningTime(this.#clock));
      return result !== undefined && 'rows' in result ? result.rows[0] : undefined;
    } catch (cause) {
      if (cause instanceof Failure) throw cause;
      throw new Failure('AUDIT_UNAVAILABLE', 'the state cannot be written: retry with the same key', {
        because: 'state-unwritable',
        cause,
      });
    }
  }
}
