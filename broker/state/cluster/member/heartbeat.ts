/** Sends this broker's heartbeats, and reads them back to detect a database rollback or a duplicate broker. */

import { randomUUID } from 'node:crypto';
import type { Journal, JournalPoll } from '../journal.ts';
import type { Statement, Statements } from './statements.ts';

type HeartbeatFields = Omit<Statement<'heartbeat'>, 'origin' | 'run' | 'beat' | 'time' | 'reports'>;

export class HeartbeatSender {
  readonly #statements: Statements;
  readonly #run = randomUUID();
  readonly reports = new Map<string, () => unknown>();
  #last = 0;
  #signature: Uint8Array | undefined;
  /** The number of the last heartbeat that the database acknowledged, or 0. */
  acknowledged: number;

  constructor(statements: Statements, acknowledged: number) {
    this.#statements = statements;
    this.acknowledged = acknowledged;
  }

  /** True once the database has acknowledged a heartbeat of this run. */
  get hasBeaten(): boolean {
    return this.#signature !== undefined;
  }

  /** @throws JournalError */
  async beat(journal: Journal, fields: HeartbeatFields, isUrgent: boolean): Promise<void> {
    const time = Date.now();
    // Use the clock, so that the number keeps increasing even after the disk is lost.
    const beat = Math.max(this.#last + 1, this.acknowledged + 1, time);
    this.#last = beat;
    const reports = Object.fromEntries([...this.reports].map(([name, value]) => [name, value()]));
    const signed = this.#statements.sign('heartbeat', { ...fields, run: this.#run, beat, time, reports });
    await journal.beat(signed, isUrgent);
    this.acknowledged = beat;
    this.#signature = signed.signature;
  }

  /** Returns `lost` if the database lacks an acknowledged heartbeat, and `twin` if another broker uses this origin. */
  readBack(cluster: string, { heartbeats }: JournalPoll): 'lost' | 'twin' | undefined {
    const signed = heartbeats.find(({ origin }) => origin === this.#statements.origin);
    if (signed && this.#signature && Buffer.compare(signed.signature, this.#signature) === 0)
      return undefined;
    const read = signed && this.#statements.read('heartbeat', cluster, signed);
    const found = typeof read === 'object' ? read : undefined;
    const beat = found?.beat ?? 0;
    const isLost = beat < this.acknowledged;
    const isDuplicate = found !== undefined && found.run !== this.#run && this.#signature !== undefined;
    this.#last = Math.max(this.#last, beat, this.acknowledged);
    // Report each loss only once.
    if (isLost) this.acknowledged = beat;
    if (isLost) return 'lost';
    return isDuplicate ? 'twin' : undefined;
  }
}
