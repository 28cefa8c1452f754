/** Writes `log.witnesses` entries, which record the active witness policy and the witnesses that reject the log. */

import { isDeepStrictEqual } from 'node:util';
import { LOG_SUBJECT, type Sequencer } from '../sequencer.ts';

const ENTRY = { kind: 'log', operation: 'log.witnesses' } as const;

/** A witness's claim that it has seen a tree that is inconsistent with this log. */
export type WitnessRejection = {
  /** The witness's public key, base64. Names can change, so they do not identify a witness. */
  readonly publicKey: string;
  readonly why: string;
  /** True if a quorum of the other witnesses cosigned the log anyway. */
  readonly isOutvoted: boolean;
};

type WitnessState = {
  /** Hex SHA-256 of the policy file. Empty if there is none. */
  readonly policy: string;
  readonly witnesses: readonly string[];
  readonly objections: readonly WitnessRejection[];
};

export const NO_WITNESSES: WitnessState = { policy: '', witnesses: [], objections: [] };

/** This state is kept in the log so that rejections survive a restart and the removal of a witness is audited. */
export class WitnessRecord {
  readonly #log: Pick<Sequencer, 'append'>;
  #last: WitnessState;

  private constructor(log: Pick<Sequencer, 'append'>, last: WitnessState) {
    this.#log = log;
    this.#last = last;
  }

  static async open(log: Pick<Sequencer, 'append' | 'reader'>): Promise<WitnessRecord> {
    const [last] = await log.reader.query({ ...ENTRY, limit: 1 });
    return new WitnessRecord(log, { ...NO_WITNESSES, ...last?.entry.detail });
  }

  get objections(): readonly WitnessRejection[] {
    return this.#last.objections;
  }

  /** Appends an entry if the state has changed. @throws AuditError */
  async put(standing: WitnessState): Promise<void> {
    if (isDeepStrictEqual(standing, this.#last)) return;
    const decision = standing.objections.length === 0 ? 'allow' : 'deny';
    await this.#log.append({ ...ENTRY, subject: LOG_SUBJECT, decision, detail: standing });
    this.#last = standing;
  }
}
