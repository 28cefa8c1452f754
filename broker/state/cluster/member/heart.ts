/** This broker's own heartbeat, and what it tells when it is read back. */

import { randomUUID } from 'node:crypto';
import type { Journal, Look } from '../journal.ts';
import type { Statement, Statements } from './statements.ts';

type Pulse = Omit<Statement<'heartbeat'>, 'origin' | 'run' | 'beat' | 'time' | 'reports'>;

export class Heart {
  readonly #statements: Statements;
  readonly #run = randomUUID();
  readonly reports = new Map<string, () => unknown>();
  #last = 0;
  #signature: Uint8Array | undefined;
  /** The last that the database has taken; 0: none. */
  acknowledged: number;

  constructor(statements: Statements, acknowledged: number) {
    this.#statements = statements;
    this.acknowledged = acknowledged;
  }

  /** @throws JournalError */
  async beat(journal: Journal, pulse: Pulse, isUrgent: boolean): Promise<void> {
    const time = Date.now();
    // By the clock, so that it rises over a lost disk too.
    const beat = Math.max(this.#last + 1, this.acknowledged + 1, time);
    this.#last = beat;
    const reports = Object.fromEntries([...this.reports].map(([name, value]) => [name, value()]));
    const signed = this.#statements.sign('heartbeat', { ...pulse, run: this.#run, beat, time, reports });
    await journal.beat(signed, isUrgent);
    this.acknowledged = beat;
    this.#signature = signed.signature;
  }

  /** `lost`: the database is from before one that it had taken. `twin`: another broker beats under this origin. */
  readBack(cluster: string, { heartbeats }: Look): 'lost' | 'twin' | undefined {
    const signed = heartbeats.find(({ origin }) => origin === this.#statements.origin);
    if (signed && this.#signature && Buffer.compare(signed.signature, this.#signature) === 0)
      return undefined;
    const read = signed && this.#statements.read('heartbeat', cluster, signed);
    const found = typeof read === 'object' ? read : undefined;
    const beat = found?.beat ?? 0;
    const isLost = beat < this.acknowledged;
    const isTwin = found !== undefined && found.run !== this.#run && this.#signature !== undefined;
    this.#last = Math.max(this.#last, beat, this.acknowledged);
    // Said once.
    if (isLost) this.acknowledged = beat;
    if (isLost) return 'lost';
    return isTwin ? 'twin' : undefined;
  }
}
