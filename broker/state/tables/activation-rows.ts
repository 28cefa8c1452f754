/** Stores a cluster's active policy, its activation history, and the policy texts. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import { PolicyCursorRows } from './policy-cursor-rows.ts';

/** The signed approval for an activation. Every broker verifies it independently. */
export interface ActivationApproval {
  readonly id: string;
  /** The approval request, in canonical form. */
  readonly act: string;
  /** The content shown to approvers, in base64, if the approval request has only its digest. */
  readonly attached?: string | undefined;
  /** `ApproverKey` and `VoteSignature` as JSON. */
  readonly votes: readonly { readonly approver: string; readonly key: string; readonly signature: string }[];
}

/** The quorums that an activation weakens, as its audit entries have them. */
export interface Weakening {
  /** The ids of their rules. */
  readonly weakened: readonly string[];
  /** Set if access to a broker's host replaced their votes. */
  readonly override?: true;
}

/** A request to activate a policy on all brokers. */
export interface Activation {
  /** Random, because the same policy can be activated more than once. */
  readonly id: string;
  readonly hash: string;
  /** The hash of the policy that it replaces. Empty for the first policy. */
  readonly before: string;
  readonly way: 'founded' | 'narrower' | 'at-once' | 'staged';
  /** The requester's SPIFFE ID. Empty for the first policy. */
  readonly by: string;
  readonly why: string;
  /** The origin of the broker that received the request. */
  readonly origin: string;
  /** The differences that fit in an audit entry. `furtherDifferences` counts the rest. */
  readonly differences: readonly string[];
  readonly furtherDifferences: number;
  readonly agreement?: ActivationApproval | undefined;
  /** Only the broker that received the request checks these votes. */
  readonly weakening?: Weakening | undefined;
  /** Which tenants' rules keep their overlaps with the platform. See `server/policy/overlap-mark.ts`. */
  readonly lastingOverlaps?: string | undefined;
}

export interface StagePlan {
  /** The number of brokers that enforce the policy in each step, ascending. After the last step, all do. */
  readonly steps: readonly number[];
  readonly holdMs: number;
  /** A step is inconclusive until the canary brokers have handled this many requests. */
  readonly minRequests: number;
  /** True if the denials that the simulation predicts are intended. */
  readonly expectsDenials: boolean;
}

export interface Stage {
  readonly activation: Activation;
  readonly plan: StagePlan;
  /** Rollout steps count from 1. In step 0 the brokers load and simulate the policy, but none enforces it. */
  readonly step: number;
  /** The origins of the brokers that enforce the staged policy. */
  readonly brokers: readonly string[];
  /** When this step began (RFC 3339). For display only: no timer depends on it. */
  readonly since: string;
  /** Undefined while the rollout is in progress. */
  readonly outcome?: 'completed' | 'went-back' | 'aborted' | 'overtaken' | undefined;
  /** Describes why this step began or the rollout ended. */
  readonly finding: string;
}

/** The cluster's policy state after one change. */
export interface ActivationRecord {
  /** Consecutive, starting at 1. */
  readonly number: number;
  readonly inForce: Activation;
  /** The latest staged rollout, even if it has ended. */
  readonly stage?: Stage | undefined;
}

/** A policy's bytes, compressed with gzip. */
export interface PackedPolicy {
  readonly hash: string;
  readonly packed: Uint8Array;
}

export type ActivationStore = Port<ActivationRows>;

/** The number of policies kept that were proposed but never activated. */
const MAX_PROPOSED = 16;

/**
 * Returns the name under which a proposal is stored. It has the author and the last change that they saw, because all
 * releases must apply `propose` alike, and the table has no column for that.
 */
export function proposalName(hash: string, number: number, by: string): string {
  return `${hash} ${number} ${by}`;
}

/** A proposal that has not been active since it was made. */
export interface PendingProposal {
  /** The hash of the policy that it was made from. */
  readonly base: string;
  /** Its latest author's SPIFFE ID. */
  readonly by: string;
}

/** The activation history is append-only, so a broker that was offline can verify every change that it missed. */
export class ActivationRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Returns the number of the last change, or 0 if there is no policy yet. */
  number(): number {
    return Number(this.#store.sql('SELECT max(number) AS last FROM policy_activated').get()?.['last'] ?? 0);
  }

  /** Like `number`, but the port first catches up with the journal. */
  freshNumber(): number {
    return this.number();
  }

  /** Returns this change and all later ones, in order. */
  from(number: number): readonly ActivationRecord[] {
    return this.#store
      .sql('SELECT body FROM policy_activated WHERE number >= ? ORDER BY number')
      .all(number)
      .map(({ body }) => JSON.parse(String(body)) as ActivationRecord);
  }

  /** Returns the first change that consumed this approval, by activating its policy or ending its rollout. */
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

  /** True if the policy was ever active or staged, even if its text has been dropped. */
  wasActivated(hash: string): boolean {
    const row = this.#store
      .sql(
        `SELECT 1 FROM policy_activated
         WHERE body ->> '$.inForce.hash' = ? OR body ->> '$.stage.activation.hash' = ? LIMIT 1`,
      )
      .get(hash, hash);
    return row !== undefined;
  }

  text(hash: string): Uint8Array | undefined {
    return this.#packedIn('policy_text', this.#proposalName(hash) ?? hash) ?? this.#heldText(hash);
  }

  pendingProposal(hash: string): PendingProposal | undefined {
    const [, number, by] = this.#proposalName(hash)?.split(' ') ?? [];
    if (by === undefined) return undefined;
    const [base, ...later] = this.from(Number(number)).map(({ inForce }) => inForce.hash);
    return base === undefined || later.includes(hash) ? undefined : { base, by };
  }

  #proposalName(hash: string): string | undefined {
    const row = this.#store
      .sql('SELECT hash FROM policy_text WHERE hash BETWEEN ? AND ? ORDER BY proposed DESC LIMIT 1')
      .get(`${hash} `, `${hash} ~`);
    return row && String(row['hash']);
  }

  #heldText(hash: string): Uint8Array | undefined {
    return this.#store.isSwitchedOver ? this.#packedIn('policy_text_held', hash) : undefined;
  }

  #packedIn(table: string, hash: string): Uint8Array | undefined {
    const row = this.#store.sql(`SELECT packed FROM ${table} WHERE hash = ?`).get(hash);
    return row?.['packed'] as Uint8Array | undefined;
  }

  /** Returns the hashes of the shared texts, without proposals. */
  activatedTexts(): readonly string[] {
    return this.#store
      .sql('SELECT hash FROM policy_text WHERE proposed IS NULL')
      .all()
      .map(({ hash }) => String(hash));
  }

  /** Returns the hashes of the shared texts that only changes before `number` need. */
  textsBefore(number: number): readonly string[] {
    const needed = this.#neededFrom(number);
    return this.activatedTexts().filter((hash) => !needed.has(hash));
  }

  /** Always includes the last change. A rollback needs no more, because the old policy is active during a stage. */
  #neededFrom(number: number): ReadonlySet<string> {
    const needed = new Set<string>();
    for (const { inForce, stage } of this.from(Math.min(number, this.number()))) {
      needed.add(inForce.hash);
      if (stage !== undefined && stage.outcome === undefined) needed.add(stage.activation.hash);
    }
    return needed;
  }

  /**
   * Drops those of `hashes` that are no proposals, and that only changes before `passed` need.
   *
   * A broker has not passed that change if it replays the journal on an older copy of its state, or if the sender lies.
   * It then holds the texts that it still has to verify in a local table, which leaves the shared ones the same.
   */
  dropTexts(hashes: readonly string[], passed: number): void {
    const store = this.#store;
    if (!store.isSwitchedOver) return;
    store.transaction(() => {
      const needed = this.#neededFrom(passed);
      const neededHere = this.#neededFrom(new PolicyCursorRows(store).number() ?? passed);
      for (const hash of hashes.filter((one) => !needed.has(one))) {
        if (neededHere.has(hash)) {
          store
            .sql('REPLACE INTO policy_text_held SELECT hash, packed FROM policy_text WHERE hash = ?')
            .run(hash);
        }
        store.sql('DELETE FROM policy_text WHERE hash = ? AND proposed IS NULL').run(hash);
      }
      store
        .sql('DELETE FROM policy_text_held WHERE hash NOT IN (SELECT value FROM json_each(?))')
        .run(JSON.stringify([...neededHere]));
    });
  }

  /** Shares the text of an activated policy, until `dropTexts` drops it. */
  putText({ hash, packed }: PackedPolicy): void {
    this.#store
      .sql(
        `INSERT INTO policy_text VALUES (?, ?, NULL)
         ON CONFLICT DO UPDATE SET packed = excluded.packed, proposed = NULL`,
      )
      .run(hash, packed);
  }

  /** Returns false unless `next.number` is the next number. `text` is a newly referenced policy. */
  change(next: ActivationRecord, text?: PackedPolicy): boolean {
    return this.#store.transaction(() => {
      if (next.number !== this.number() + 1) return false;
      this.#store.sql('INSERT INTO policy_activated VALUES (?, ?)').run(next.number, JSON.stringify(next));
      if (text !== undefined) this.putText(text);
      return true;
    });
  }

  /** Like `change`, but only directly after `previous`. A member resends its lost changes this way. */
  changeAfter(previous: ActivationRecord, ...change: Parameters<ActivationRows['change']>): boolean {
    const [stored] = this.from(previous.number);
    return JSON.stringify(stored) === JSON.stringify(previous) && this.change(...change);
  }

  /** Stores the cluster's first policy, unless it already has one. */
  found(first: Activation, text: PackedPolicy): void {
    this.change({ number: 1, inForce: first }, text);
  }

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
