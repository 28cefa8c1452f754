/**
 * Binds each renewed key to the first key that replaced it, as a bearer token is bound to its first holder.
 *
 * Keys are bound instead of certificates, because a retry and `ca renew` give one key several certificates. A retry's
 * certificate has a full lifetime, so a late retry gets a record too.
 *
 * A binding does not wait for an absent member's lost records: every certificate could expire meanwhile.
 */

import { Failure } from '../../common/errors/failure.ts';
import { pruningTime, type ScheduleClock } from '../../common/schedule-clock.ts';
import { type LineId, latestRenewals, RENEWAL_RETRIES, RENEWALS } from '../../state/records/namespaces.ts';
import { type LoggedRecord, RecordStore } from '../../state/records/record-store.ts';
import type { StateStore } from '../../state/sqlite/database.ts';

const DAY_MS = 86_400_000;
/** How long a record outlasts the old certificate. It covers the key's other certificates: a retry's, or `ca renew`'s. */
export const KEPT_MS = { renewed: 30 * DAY_MS, first: 3650 * DAY_MS };
/** Five minutes of the default lifetime. A retry that comes sooner has nearly the same expiry, and is not recorded. */
const LATE_RETRY_SHARE = 0.0005;
/** A host with this many late retries of one renewal may never get its certificate, so they postpone no alarm. */
const FUTILE_RETRIES = 3;

/** A line's recorded renewals, by the key that each replaced. */
export type LineHistory = ReadonlyMap<string, { readonly newKey: string; readonly at: number }>;

export class Successors {
  readonly #store: StateStore;
  readonly #records: RecordStore;
  readonly #clock: ScheduleClock;
  readonly #lifetimeMs: () => number;

  constructor(store: StateStore, clock: ScheduleClock, lifetimeMs: () => number) {
    this.#store = store;
    this.#records = new RecordStore(store);
    this.#clock = clock;
    this.#lifetimeMs = lifetimeMs;
  }

  /** Reads the local replica. */
  historyOf(line: LineId): LineHistory {
    const renewals = this.#records.list(RENEWALS, line);
    return new Map(renewals.map(({ oldKey, newKey, at }) => [oldKey, { newKey, at }]));
  }

  hasRenewed(line: LineId): boolean {
    return this.#records.get(RENEWALS, { ...line, oldKey: line.firstKey }) !== undefined;
  }

  linesOf(workload: string): (LineId & { readonly renewedAt: number })[] {
    return latestRenewals(this.#store, workload).map(({ firstKey, at }) => {
      const line = { workload, firstKey };
      const retries = this.#retriesAfter(line, at);
      if (retries.length >= FUTILE_RETRIES) return { ...line, renewedAt: at };
      return { ...line, renewedAt: Math.max(at, ...retries) };
    });
  }

  /**
   * Durable and idempotent. Returns the binding's record, followed by the retry's if it recorded one, or undefined if
   * another key came first, at any member.
   * @throws Failure
   */
  async bind(
    line: LineId,
    oldKey: string,
    newKey: string,
    oldNotAfter: number,
  ): Promise<readonly LoggedRecord[] | undefined> {
    // One record of each line outlasts pruning, so that its stop stays known. A restore may have lost the first key's.
    const isFirst = oldKey === line.firstKey || this.historyOf(line).size === 0;
    const now = Math.floor(this.#clock.now());
    const keptUntil = oldNotAfter + KEPT_MS[isFirst ? 'first' : 'renewed'];
    const renewal = { ...line, oldKey, newKey, at: now, keptUntil };
    const binding = await this.#records
      .claim(RENEWALS, renewal, pruningTime(this.#clock))
      .catch(throwFailure);
    if (binding === undefined) return undefined;
    const retries = this.#retriesAfter(line, binding.value.at);
    if (retries.length >= FUTILE_RETRIES) return [binding.logged];
    const lastAttempt = Math.max(binding.value.at, ...retries);
    if (now - lastAttempt < LATE_RETRY_SHARE * this.#lifetimeMs()) return [binding.logged];
    const attempt = { ...line, newKey, at: now, keptUntil: binding.value.keptUntil };
    const retry = await this.#records
      .claim(RENEWAL_RETRIES, attempt, pruningTime(this.#clock))
      .catch(throwFailure);
    return retry === undefined ? [binding.logged] : [binding.logged, retry.logged];
  }

  /** Only a line's latest renewal can be retried, so the retries after that renewal's time are its own. */
  #retriesAfter(line: LineId, time: number): number[] {
    const retries = this.#records.list(RENEWAL_RETRIES, line);
    return retries.map(({ at }) => at).filter((at) => at > time);
  }
}

function throwFailure(cause: unknown): never {
  if (cause instanceof Failure) throw cause;
  throw new Failure('AUDIT_UNAVAILABLE', 'the state cannot be written: retry with the same key', {
    because: 'state-unwritable',
    cause,
  });
}
