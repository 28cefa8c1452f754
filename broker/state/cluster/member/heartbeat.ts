/** Sends this broker's heartbeats, and reads them back to detect a database rollback or a duplicate broker. */

import { randomUUID } from 'node:crypto';
import type { Journal, JournalPoll } from '../journal.ts';
import type { Statement, Statements } from './statements.ts';

type HeartbeatFields = Omit<Statement<'heartbeat'>, 'origin' | 'run' | 'beat' | 'time' | 'reports'>;

/** Returns this origin's heartbeat in the database, if it verifies. */
export function ownHeartbeat(
  statements: Statements,
  cluster: string,
  { heartbeats }: JournalPoll,
): (Statement<'heartbeat'> & { readonly ageMs: number }) | undefined {
  const signed = heartbeats.find(({ origin }) => origin === statements.origin);
  if (signed === undefined) return undefined;
  const heartbeat = statements.read('heartbeat', cluster, signed);
  return typeof heartbeat === 'object' ? { ...heartbeat, ageMs: Math.max(0, signed.ageMs) } : undefined;
}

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
  async beat(journal: Pick<Journal, 'beat'>, fields: HeartbeatFields, isUrgent: boolean): Promise<void> {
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

  /** Makes the next heartbeat's number higher than `beat`. */
  continueAfter(beat: number): void {
    this.#last = Math.max(this.#last, beat);
  }

  /** Returns the database's heartbeat of this origin, unless it is the last one sent or that of a duplicate broker. */
  earlierHeartbeat(cluster: string, poll: JournalPoll): Statement<'heartbeat'> | undefined {
    if (this.#hasLastSent(poll)) return undefined;
    const found = ownHeartbeat(this.#statements, cluster, poll);
    // A machine that is reverted with its memory continues the same run.
    return !this.hasBeaten || found?.run === this.#run ? found : undefined;
  }

  #hasLastSent({ heartbeats }: JournalPoll): boolean {
    const signed = heartbeats.find(({ origin }) => origin === this.#statements.origin);
    if (signed === undefined || this.#signature === undefined) return false;
    return Buffer.compare(signed.signature, this.#signature) === 0;
  }

  /** Returns `lost` if the database lacks an acknowledged heartbeat, and `twin` if another broker uses this origin. */
  readBack(cluster: string, poll: JournalPoll): 'lost' | 'twin' | undefined {
    if (this.#hasLastSent(poll)) return undefined;
    const found = ownHeartbeat(this.#statements, cluster, poll);
    const beat = found?.beat ?? 0;
    const isLost = beat < this.acknowledged;
    // After a rollback, the database shows this broker's previous run until the next heartbeat.
    const isNew = beat > this.acknowledged;
    const isDuplicate = isNew && found?.run !== this.#run && this.hasBeaten;
    this.#last = Math.max(this.#last, beat, this.acknowledged);
    // Report each loss only once.
    if (isLost) this.acknowledged = beat;
    if (isLost) return 'lost';
    return isDuplicate ? 'twin' : undefined;
  }
}
