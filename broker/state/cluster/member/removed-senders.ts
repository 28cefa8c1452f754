/** Notices removed members that keep writing to the database. Their messages have no effect. */

import type { Log } from '../../../common/telemetry/log.ts';
import type { JournalPoll, Signed } from '../journal.ts';
import { publicKeyOf, type Roster } from './roster.ts';
import { readStatement } from './statements.ts';

/** A running broker needs a moment to learn of its removal, and clocks differ. */
const IN_FLIGHT_MS = 10_000;

export class RemovedSenders {
  readonly #roster: Roster;
  readonly #log: Log;
  /** By origin, when its latest message was written, in Unix milliseconds. */
  readonly lastWrites = new Map<string, number>();

  constructor(roster: Roster, log: Log) {
    this.#roster = roster;
    this.#log = log;
  }

  hearHeartbeats(heartbeats: JournalPoll['heartbeats']): void {
    for (const { origin, ageMs } of heartbeats) this.note(origin, 'heartbeat', Date.now() - ageMs);
  }

  /** A record that does not verify has no time of its own, and counts as new. */
  hearRecord(cluster: string, record: Signed): void {
    const publicKey = this.#roster.removed(record.origin)?.publicKey;
    const read = publicKey ? readStatement('record', cluster, record, publicKeyOf(publicKey)) : '';
    this.note(record.origin, 'record', typeof read === 'string' ? Date.now() : read.time);
  }

  /** Does nothing unless `origin` was removed before `at`. */
  note(origin: string, kind: 'record' | 'heartbeat' | 'snapshot', at: number): void {
    const removal = this.#roster.removed(origin)?.removal;
    if (removal === undefined || at <= removal.at + IN_FLIGHT_MS) return;
    const before = this.lastWrites.get(origin);
    if (before === undefined) {
      this.#log('error', 'a removed broker has written to the shared database', { origin, kind });
    }
    this.lastWrites.set(origin, Math.max(before ?? 0, Math.min(at, Date.now())));
  }
}
