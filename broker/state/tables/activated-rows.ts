/** The policy that the brokers of a cluster go by, how it came to be that, and the texts of policies. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/** What approvers have signed for an activation: every broker checks it for itself. */
export interface Agreement {
  /** Of the approval. */
  readonly id: string;
  /** The canonical document. */
  readonly act: string;
  /** What they were shown, where the act has its digest alone; base64. */
  readonly attached?: string | undefined;
  /** `ApproverKey` and `VoteSignature` as JSON. */
  readonly votes: readonly { readonly approver: string; readonly key: string; readonly signature: string }[];
}

/** One wish that a policy be in force at all brokers. */
export interface Activation {
  /** Random: a policy can be activated more than once. */
  readonly id: string;
  readonly hash: string;
  /** Of the policy that it replaces; empty for the first. */
  readonly before: string;
  readonly way: 'founded' | 'narrower' | 'at-once' | 'staged';
  /** SPIFFE ID of who asked; empty for the first. */
  readonly by: string;
  readonly why: string;
  /** Of the broker that was asked. */
  readonly origin: string;
  /** As many as an entry has room for, and how many more there are. */
  readonly differences: readonly string[];
  readonly furtherDifferences: number;
  readonly agreement?: Agreement | undefined;
}

export interface StagePlan {
  /** How many brokers have the policy in each step, rising. After the last, all have. */
  readonly steps: readonly number[];
  /** Of each step. */
  readonly holdMs: number;
  /** With fewer at the staged brokers, a step has shown nothing. */
  readonly minRequests: number;
  /** What a simulation finds refused is meant to be. */
  readonly expectsDenials: boolean;
}

export interface Stage {
  readonly activation: Activation;
  readonly plan: StagePlan;
  /** From 1. In step 0 the brokers read and simulate the policy, and none goes by it. */
  readonly step: number;
  /** Origins of those that go by it. */
  readonly brokers: readonly string[];
  /** Of this step, RFC 3339, for people: nothing is timed by it. */
  readonly since: string;
  /** Undefined: it is under way. */
  readonly outcome?: 'completed' | 'went-back' | 'aborted' | 'overtaken' | undefined;
  /** What this step was begun by, or the stage ended by, in words. */
  readonly finding: string;
}

/** How things stand after one change. */
export interface Activated {
  /** From 1, without gaps. */
  readonly number: number;
  readonly inForce: Activation;
  /** The last, also when it has ended. */
  readonly stage?: Stage | undefined;
}

/** A policy's bytes, compressed with gzip. */
export interface PackedPolicy {
  readonly hash: string;
  readonly packed: Uint8Array;
}

export type ActivatedStore = Port<ActivatedRows>;

/** Policies that were proposed and never activated. */
const MAX_PROPOSED = 16;

/** Nothing that was activated is changed or removed: a broker that was away checks each step from where it was. */
export class ActivatedRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Of the last change; 0: there is no policy yet. */
  number(): number {
    return Number(this.#store.sql('SELECT max(number) AS last FROM policy_activated').get()?.['last'] ?? 0);
  }

  /** The same, once this broker has heard of all that the others have done. */
  freshNumber(): number {
    return this.number();
  }

  /** This change and all later ones, in order. */
  from(number: number): readonly Activated[] {
    return this.#store
      .sql('SELECT body FROM policy_activated WHERE number >= ? ORDER BY number')
      .all(number)
      .map(({ body }) => JSON.parse(String(body)) as Activated);
  }

  /** The number of the first change that used up this approval: by activating its policy everywhere, or by ending its stage. */
  firstUnder(approval: string): number | undefined {
    const row = this.#store
      .sql(
        `SELECT number FROM policy_activated
         WHERE body ->> '$.inForce.agreement.id' = ?
           OR (body ->> '$.stage.activation.agreement.id' = ? AND body ->> '$.stage.outcome' IS NOT NULL)
         ORDER BY number LIMIT 1`,
      )
      .get(approval, approval);
    return row && Number(row['number']);
  }

  text(hash: string): Uint8Array | undefined {
    return this.#store.sql('SELECT packed FROM policy_text WHERE hash = ?').get(hash)?.['packed'] as
      | Uint8Array
      | undefined;
  }

  /**
   * @param text of a policy that it names for the first time: kept for good
   * @returns false: another change has that number, and nothing was done
   */
  change(next: Activated, text?: PackedPolicy): boolean {
    return this.#store.transaction(() => {
      if (next.number !== this.number() + 1) return false;
      this.#store.sql('INSERT INTO policy_activated VALUES (?, ?)').run(next.number, JSON.stringify(next));
      if (text !== undefined)
        this.#store
          .sql(
            `INSERT INTO policy_text VALUES (?, ?, NULL)
             ON CONFLICT DO UPDATE SET packed = excluded.packed, proposed = NULL`,
          )
          .run(text.hash, text.packed);
      return true;
    });
  }

  /** The first policy of a cluster, unless it has one. */
  found(first: Activation, text: PackedPolicy): void {
    this.change({ number: 1, inForce: first }, text);
  }

  /** The oldest proposals make room. */
  propose({ hash, packed }: PackedPolicy): void {
    this.#store.transaction(() => {
      this.#store
        .sql(
          `INSERT INTO policy_text VALUES (?, ?, (SELECT coalesce(max(proposed), 0) + 1 FROM policy_text))
           ON CONFLICT DO UPDATE SET proposed = excluded.proposed WHERE proposed IS NOT NULL`,
        )
        .run(hash, packed);
      this.#store
        .sql(
          `DELETE FROM policy_text WHERE hash IN
           (SELECT hash FROM policy_text WHERE proposed IS NOT NULL ORDER BY proposed DESC LIMIT -1 OFFSET ?)`,
        )
        .run(MAX_PROPOSED);
    });
  }
}
