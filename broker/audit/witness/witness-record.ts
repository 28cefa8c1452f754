/** Entries `log.witnesses`: which witness policy is in force, and who contradicts the log. */

import { isDeepStrictEqual } from 'node:util';
import { LOG_SUBJECT, type Sequencer } from '../sequencer.ts';

const ENTRY = { kind: 'log', operation: 'log.witnesses' } as const;

/** A witness says that it knows a tree which this log does not extend. */
export type Objection = {
  /** The witness's public key, base64: names can change. */
  readonly publicKey: string;
  readonly why: string;
  /** A quorum of the others has cosigned the log all the same. */
  readonly isOutvoted: boolean;
};

type Standing = {
  /** SHA-256 of the policy file, hex; empty when there is none. */
  readonly policy: string;
  readonly witnesses: readonly string[];
  readonly objections: readonly Objection[];
};

export const NO_WITNESSES: Standing = { policy: '', witnesses: [], objections: [] };

/** In the log, so that a restart forgets no objection, and nobody drops a witness unseen. */
export class WitnessRecord {
  readonly #log: Pick<Sequencer, 'append'>;
  #last: Standing;

  private constructor(log: Pick<Sequencer, 'append'>, last: Standing) {
    this.#log = log;
    this.#last = last;
  }

  static async open(log: Pick<Sequencer, 'append' | 'reader'>): Promise<WitnessRecord> {
    const [last] = await log.reader.query({ ...ENTRY, limit: 1 });
    return new WitnessRecord(log, { ...NO_WITNESSES, ...last?.entry.detail });
  }

  get objections(): readonly Objection[] {
    return this.#last.objections;
  }

  /** Appends an entry unless the last one says the same. @throws AuditError */
  async put(standing: Standing): Promise<void> {
    if (isDeepStrictEqual(standing, this.#last)) return;
    const decision = standing.objections.length === 0 ? 'allow' : 'deny';
    await this.#log.append({ ...ENTRY, subject: LOG_SUBJECT, decision, detail: standing });
    this.#last = standing;
  }
}
