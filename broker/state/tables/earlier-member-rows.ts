/** Remembers the other members of a cluster that this state has left, or from whose backup it was restored. */

import type { StateStore } from '../sqlite/database.ts';
import { FinalLogRows } from './final-log-rows.ts';
import { type LastHeartbeat, MemberRows } from './member-rows.ts';
import { RestoreRows } from './restore-rows.ts';

interface Departure {
  readonly origin: string;
  /** RFC 3339. */
  readonly leftAt: string;
  readonly lastHeartbeat?: LastHeartbeat | undefined;
  /** The number of its last journal record. A later record shows that the origin is in use again. */
  readonly lastRecord: number;
}

interface Separation {
  readonly ownOrigin: string;
  /** RFC 3339. */
  readonly at: string;
  /** The peers that the audit log names, each with the time at which it was dropped, if that is known. */
  readonly named: ReadonlyMap<string, string | undefined>;
  /** True if this state has every record, so that a member without one has never run. */
  readonly isNothingLost: boolean;
}

/**
 * Their origins stay in `cluster_origin`, and their final logs stay too. A cluster that is founded from this state
 * shares those tables, so all its brokers know them as former members. The departures are kept with the totals of
 * earlier logs, in the last `restore` row.
 */
export class EarlierMemberRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Returns the number of each origin's last journal record. */
  lastRecords(): Map<string, number> {
    const rows = this.#store.sql('SELECT origin, number FROM cluster_origin').all();
    return new Map(rows.map((row) => [String(row['origin']), Number(row['number'])]));
  }

  /** Adds a member that only the audit log names, because the state left its cluster without storing it. For a standalone state. */
  add(origin: string): void {
    this.#store.sql('INSERT OR IGNORE INTO cluster_origin VALUES (?, 1)').run(origin);
  }

  departures(): Map<string, Departure> {
    const row = this.#store.sql("SELECT sums -> '$.members' AS list FROM restore ORDER BY rowid DESC").get();
    const all: Departure[] = JSON.parse(String(row?.['list'] ?? '[]'));
    return new Map(all.map((one) => [one.origin, one]));
  }

  /**
   * Puts `row`, and turns the other members into earlier ones.
   * Call it in a transaction, after `Replica.leave`.
   * @returns the origins of the members that may have run, and whose logs are not recorded as final or lost
   */
  record(separation: Separation, row: Parameters<RestoreRows['put']>[0]): string[] {
    const departures = this.#departuresAt({ ...separation, at: this.#notBeforeVersions(separation.at) });
    const store = this.#store;
    new RestoreRows(store).put(row);
    if (store.isSwitchedOver) store.sql('DELETE FROM cluster_member').run();
    store.sql('DELETE FROM cluster_origin').run();
    for (const { origin, lastRecord } of departures) {
      store.sql('INSERT INTO cluster_origin VALUES (?, ?)').run(origin, lastRecord);
    }
    store
      .sql(
        `UPDATE restore SET sums = json_set(sums, '$.members', json(?))
         WHERE rowid = (SELECT max(rowid) FROM restore)`,
      )
      .run(JSON.stringify(departures));
    const finalLogs = new FinalLogRows(store);
    return departures
      .filter(({ origin, lastRecord }) => lastRecord > 0 && !finalLogs.find(origin))
      .map(({ origin }) => origin);
  }

  /** The other members may have used every version in this state, even if this host's clock is behind. */
  #notBeforeVersions(at: string): string {
    const row = this.#store.sql('SELECT max(created_at) AS at FROM key_version WHERE created_at > ?').get(at);
    return String(row?.['at'] ?? at);
  }

  #departuresAt({ ownOrigin, at, named, isNothingLost }: Separation): Departure[] {
    const lastRecords = this.lastRecords();
    const earlier = this.departures();
    const removals = new Map(new MemberRows(this.#store).all().map((row) => [row.origin, row.removal]));
    const origins = new Set([...lastRecords.keys(), ...removals.keys(), ...named.keys()]);
    origins.delete(ownOrigin);
    return [...origins].map((origin) => {
      const lastRecord = lastRecords.get(origin) ?? 0;
      const removal = removals.get(origin);
      if (removal !== undefined) {
        const leftAt = new Date(removal.at).toISOString();
        return { origin, leftAt, lastHeartbeat: removal.lastHeartbeat, lastRecord };
      }
      const droppedAt = named.get(origin);
      const isPresent = removals.has(origin) || (named.has(origin) && droppedAt === undefined);
      const known = earlier.get(origin);
      if (!isPresent && known?.lastRecord === lastRecord) return known;
      if (isPresent && isNothingLost) return { origin, leftAt: at, lastRecord };
      return { origin, leftAt: droppedAt ?? at, lastRecord: Math.max(1, lastRecord) };
    });
  }
}
