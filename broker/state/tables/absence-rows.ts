/** Stores the members that a majority went on without after a failover. Each may hold records that the database lost. */

import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { StateStore } from '../sqlite/database.ts';

/** Covers an issuer whose clock is 30 s ahead, which is the most that brokers accept, and skew between brokers. */
const CLOCK_MARGIN_MS = 60_000;

/**
 * - `open`: the member has not returned.
 * - `lost`: it has returned, but without the state that it had at the failover.
 * - `returned`: it had no record that the database lacked.
 * - `resent`: it had such records, and has sent their calls again.
 * - `skipped`: an operator gave its records up.
 */
type AbsenceState = 'open' | 'lost' | 'returned' | 'resent' | 'skipped';

interface AbsenceStart {
  /** The database's epoch after the failover. */
  readonly epoch: string;
  /** With `root`, the journal position at which the majority went on. */
  readonly version: number;
  readonly root: string;
  /** When the majority went on, in Unix milliseconds. */
  readonly since: number;
}

export interface Absence extends AbsenceStart {
  readonly origin: string;
  readonly state: AbsenceState;
  /** The changes in the lost records that the member did not resend, as `port.method`. */
  readonly dropped: readonly string[];
  /** The hash of a policy whose lost change conflicts with a later one. Empty if there is none. */
  readonly lostPolicy: string;
  /** True while `lostPolicy` is set and the policy has not changed again. */
  readonly awaitsPolicy: boolean;
}

/** A rate limit that the member may have used in lost records. Those uses stop counting after `forMs`. */
export interface UsedWindow {
  readonly counter: string;
  readonly forMs: number;
}

/** An absence that still restricts rate limits. */
export interface WindowHold {
  readonly epoch: string;
  /** A lower bound on the time since the absence began, from the brokers' monotonic clocks. */
  readonly agedMs: number;
  /** Undefined means every limit. */
  readonly windows: readonly UsedWindow[] | undefined;
}

/** What a returning member found in its lost records. */
export interface Losses {
  readonly windows: readonly UsedWindow[];
  readonly dropped: readonly string[];
  /** Its last policy change, with the stored JSON of that change. */
  readonly policy?: { readonly number: number; readonly body: string; readonly hash: string } | undefined;
}

const UNRESOLVED = "state IN ('open', 'lost')";
const LAST_POLICY = '(SELECT max(number) FROM policy_activated)';

export function isUnresolved({ state }: Pick<Absence, 'state'>): boolean {
  return state === 'open' || state === 'lost';
}

/** Workloads see the message, so only the cause names the members. */
export function holdFailure(absences: readonly Pick<Absence, 'origin'>[]): Failure {
  const origins = [...new Set(absences.map(({ origin }) => origin))];
  return new Failure(
    'STATE_UNAVAILABLE',
    'this waits for a broker that is absent since a database failover',
    {
      because: 'member-absent',
      performed: 'no',
      cause: new Error(
        `start ${origins.join(' and ')}, or give up the remaining budgets with ${goOnCommand(origins)}`,
      ),
    },
  );
}

export function goOnCommand(origins: readonly string[]): string {
  return lastmile`cluster go-on --without ${origins} --reason '…'`;
}

export class AbsenceRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Includes ended absences, so that a replayed snapshot cannot present one as new. */
  all(): readonly Absence[] {
    return this.#absences('TRUE');
  }

  /** Returns the absences whose member may have spent more than the journal shows. */
  unresolved(): readonly Absence[] {
    return this.#absences(UNRESOLVED);
  }

  #absences(where: string): readonly Absence[] {
    const columns = `epoch, origin, version, root, since, state, dropped, lost_policy AS lostPolicy,
      lost_policy <> '' AND policy_number = ${LAST_POLICY} AS awaitsPolicy`;
    return this.#select(columns, where).map((row) => ({
      ...(row as unknown as Absence),
      dropped: JSON.parse(String(row['dropped'])) as string[],
      awaitsPolicy: row['awaitsPolicy'] === 1,
    }));
  }

  #select(columns: string, where: string): readonly Record<string, unknown>[] {
    if (!this.#store.isSwitchedOver) return [];
    return this.#store
      .sql(`SELECT ${columns} FROM cluster_absence WHERE ${where} ORDER BY version, origin`)
      .all();
  }

  /** True if an absent member may have seen something that another clock dated `at`, in Unix milliseconds. */
  mayHaveSeen(at: number): boolean {
    return this.unresolved().some(({ since }) => at <= since + CLOCK_MARGIN_MS);
  }

  /** Returns the IDs of the approvals that were pending or approved when an unresolved absence began. */
  earlierApprovals(): readonly string[] {
    return this.#select('approvals', UNRESOLVED).flatMap(
      ({ approvals }) => JSON.parse(String(approvals)) as string[],
    );
  }

  /** Counts the absences that may hide reservations for a key version created at `createdAt`, in Unix milliseconds. */
  countAfter(createdAt: number): number {
    const absences = this.#absences("state <> 'returned'");
    return absences.filter(({ since }) => createdAt <= since + CLOCK_MARGIN_MS).length;
  }

  windowHolds(): readonly WindowHold[] {
    return this.#select('epoch, aged_ms, windows', "windows IS NOT '[]'").map((row) => ({
      epoch: String(row['epoch']),
      agedMs: Number(row['aged_ms']),
      windows: row['windows'] === null ? undefined : (JSON.parse(String(row['windows'])) as UsedWindow[]),
    }));
  }

  /** Several brokers may send it for one failover. The first takes effect. */
  begin(origins: readonly string[], { epoch, version, root, since }: AbsenceStart): void {
    for (const origin of origins) {
      this.#store
        .sql(
          `INSERT INTO cluster_absence (epoch, origin, version, root, since, state, approvals)
           VALUES (?, ?, ?, ?, ?, 'open',
             (SELECT json_group_array(id ORDER BY id) FROM approval WHERE state IN ('open', 'approved')))
           ON CONFLICT DO NOTHING`,
        )
        .run(epoch, origin, version, root, since);
    }
  }

  /** Records that the epoch's absences began at least `agedMs` ago, and forgets the windows that have passed. */
  age(epoch: string, agedMs: number): void {
    this.#store
      .sql(
        `UPDATE cluster_absence SET aged_ms = ?2, windows = iif(windows IS NULL, NULL,
           (SELECT json_group_array(json(value)) FROM json_each(windows) WHERE value ->> 'forMs' > ?2))
         WHERE epoch = ?1 AND aged_ms < ?2`,
      )
      .run(epoch, agedMs);
  }

  /** Sent by the member itself, after the calls that it resends. It has no `losses` if it had no lost record. */
  end(origin: string, epochs: readonly string[], losses?: Losses): void {
    const state: AbsenceState = losses === undefined ? 'returned' : 'resent';
    const windows = JSON.stringify(losses?.windows ?? []);
    const dropped = JSON.stringify(losses?.dropped ?? []);
    const lostPolicy = this.#unmergedPolicy(losses?.policy);
    for (const epoch of epochs) {
      this.#store
        .sql(
          `UPDATE cluster_absence SET state = ?, approvals = '[]', windows = ?, dropped = ?, lost_policy = ?,
             policy_number = ${LAST_POLICY}
           WHERE origin = ? AND epoch = ? AND state = 'open'`,
        )
        .run(state, windows, dropped, lostPolicy, origin, epoch);
    }
  }

  #unmergedPolicy(policy: Losses['policy']): string {
    if (policy === undefined) return '';
    const merged = this.#store
      .sql('SELECT 1 FROM policy_activated WHERE number = ? AND body = ?')
      .get(policy.number, policy.body);
    return merged === undefined ? policy.hash : '';
  }

  /**
   * Sent by a member that may have acted on records up to `seenVersion`, and no longer has them.
   * @param _nonce keeps the outbox from taking an earlier run's record for this call
   */
  markLost(origin: string, seenVersion: number, _nonce: string): void {
    this.#store
      .sql("UPDATE cluster_absence SET state = 'lost' WHERE origin = ? AND state = 'open' AND version < ?")
      .run(origin, seenVersion);
  }

  /** @param windows the limits that stay full for the rest of their period */
  skip(origins: readonly string[], windows: readonly UsedWindow[]): void {
    for (const origin of origins) {
      this.#store
        .sql(
          `UPDATE cluster_absence SET state = 'skipped', approvals = '[]', windows = ?
           WHERE origin = ? AND ${UNRESOLVED}`,
        )
        .run(JSON.stringify(windows), origin);
    }
  }
}
