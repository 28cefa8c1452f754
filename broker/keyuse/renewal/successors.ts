/**
 * Binds each renewed key to the first key that replaced it, as a bearer token is bound to its first holder.
 *
 * A row's digest is `renewal/WORKLOAD-DIGEST/FIRST-KEY/OLD-KEY`, and its holder is the new key. Keys are bound instead
 * of certificates, because a retry and `ca renew` give one key several certificates.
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

/** Identifies a line of renewals. Keys are given by `credentialKeyOf`. */
export interface LineId {
  readonly workload: string;
  readonly firstKey: string;
}

/** A line's recorded renewals, by the key that each replaced. */
export type LineHistory = ReadonlyMap<string, Pick<BearerRow, 'holder' | 'at'>>;

const workloadPath = (workload: string): string => `renewal/${hash('sha256', workload, 'base64url')}`;
const linePath = ({ workload, firstKey }: LineId): string => `${workloadPath(workload)}/${firstKey}`;

export class Successors {
  readonly #store: StateStore;
  readonly #clock: ScheduleClock;

  constructor(store: StateStore, clock: ScheduleClock) {
    this.#store = store;
    this.#clock = clock;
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
    return latestBindings(this.#store, workloadPath(workload), KEY_LENGTH).map(({ name, at }) => ({
      workload,
      firstKey: name,
      renewedAt: at,
    }));
  }

  /** Durable and idempotent. Returns undefined if another key came first, at any member. @throws Failure */
  async bind(
    line: LineId,
    oldKey: string,
    newKey: string,
    oldNotAfter: number,
  ): Promise<BearerRow | undefined> {
    // One row of each line outlasts pruning, so that its stop stays known. A restore may have lost the first key's.
    const isFirst = oldKey === line.firstKey || this.historyOf(line).size === 0;
    const claim = {
      digest: `${linePath(line)}/${oldKey}`,
      holder: newKey,
      pod: '',
      at: Math.floor(this.#clock.now()),
      expires: oldNotAfter + KEPT_MS[isFirst ? 'first' : 'renewed'],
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
