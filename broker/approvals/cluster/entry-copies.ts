/**
 * Copies requests and votes from other brokers' audit logs into the local log before a use cites them. A copied vote
 * includes its key and signature, so it proves as much as the original, and one log is enough to verify a use.
 */

import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { ApprovalRequestsOptions } from '../approval-requests.ts';
import { requestCopyDraft, voteCopyDraft } from '../audit/approval-entries.ts';
import type { OpenApproval } from '../open-approvals.ts';
import { appendApprovalEntry } from '../refusals.ts';
import { type CastVote, voteKeyOf } from '../signatures/tally.ts';

type Options = Pick<ApprovalRequestsOptions, 'audit' | 'approvals'>;

/** Leaf indexes in the local audit log. */
export interface CitedEntries {
  readonly opened: number;
  readonly votes: readonly CastVote[];
}

interface Copy {
  readonly written: Promise<number>;
  leaf: number | undefined;
}

export class EntryCopies {
  readonly #options: Options;
  /** Keyed by approval id, then by the original entry's location. After a restart the copies are written again. */
  readonly #copies = new Map<string, Map<string, Copy>>();

  constructor(options: Options) {
    this.#options = options;
  }

  /** Resolves once any copies are durable. @throws Failure AUDIT_UNAVAILABLE, AUDIT_INCONSISTENT */
  async cite(
    { row, act, quorum, facts }: OpenApproval,
    counting: readonly CastVote[],
  ): Promise<CitedEntries> {
    const { origin } = this.#options.audit;
    const { id } = row;
    const isOurs = act.origin === origin;
    const copies = this.#copies.getOrInsertComputed(id, () => new Map());
    // Verifiers require the request to precede its votes, so a copied request needs copies of local votes too.
    const opened = isOurs
      ? row.openedLeaf!
      : await this.#copy(copies, 'request', () => requestCopyDraft(id, act, quorum, row.openedLeaf!, facts));
    const leaves = await Promise.all(
      counting.map((vote) =>
        isOurs && vote.origin === undefined
          ? vote.leafIndex
          : this.#copy(copies, voteKeyOf(vote), () => voteCopyDraft(id, act, vote)),
      ),
    );
    return { opened, votes: counting.map((vote, i) => ({ ...vote, leafIndex: leaves[i]! })) };
  }

  #copy(copies: Map<string, Copy>, place: string, draft: () => EntryDraft): Promise<number> {
    return copies.getOrInsertComputed(place, () => {
      const written = appendApprovalEntry(this.#options.audit, draft()).then(
        (leaf) => {
          copy.leaf = leaf;
          return leaf;
        },
        (error: unknown) => {
          copies.delete(place);
          throw error;
        },
      );
      const copy: Copy = { written, leaf: undefined };
      return copy;
    }).written;
  }

  /** Returns the lowest local leaf index that a use of an open approval may still cite. */
  neededFrom(): number {
    const { approvals, audit } = this.#options;
    let least = Number.POSITIVE_INFINITY;
    for (const { act, row } of approvals.values())
      if (act.origin === audit.origin) least = Math.min(least, row.openedLeaf!);
    for (const copies of this.#copies.values())
      for (const { leaf = least } of copies.values()) least = Math.min(least, leaf);
    return least;
  }

  sweep(): void {
    for (const id of this.#copies.keys())
      if (this.#options.approvals.get(id) === undefined) this.#copies.delete(id);
  }
}
