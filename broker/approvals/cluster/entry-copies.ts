/**
 * Copies the requests and votes that the local audit log lacks into that log, before a use cites them. A copied vote
 * includes its key and signature, so it proves as much as the original, and one log is enough to verify a use.
 */

import { canonicalize } from '../../audit/entry/canonical.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { ApprovalRequestsOptions } from '../approval-requests.ts';
import { OPERATIONS, requestCopyDraft, voteCopyDraft } from '../audit/approval-entries.ts';
import type { OpenApproval } from '../open-approvals.ts';
import { appendApprovalEntry } from '../refusals.ts';
import { type CastVote, voteIdentityOf } from '../signatures/tally.ts';
import type { ApprovalLog } from '../state-check.ts';

type Options = Pick<ApprovalRequestsOptions, 'audit' | 'approvals'>;

/** Leaf indexes in the local audit log. */
export interface CitedEntries {
  readonly opened: number;
  readonly votes: readonly CastVote[];
}

interface Citation {
  readonly found: Promise<number>;
  leaf: number | undefined;
}

export class EntryCopies {
  readonly #options: Options;
  /** Keyed by approval id, then by the original entry's location. After a restart the copies are written again. */
  readonly #citations = new Map<string, Map<string, Citation>>();
  #log!: ApprovalLog;

  constructor(options: Options) {
    this.#options = options;
  }

  start(log: ApprovalLog): void {
    this.#log = log;
  }

  /** Resolves once any copies are durable. @throws Failure AUDIT_UNAVAILABLE, AUDIT_INCONSISTENT */
  async cite(open: OpenApproval, counting: readonly CastVote[]): Promise<CitedEntries> {
    const { id } = open.row;
    const opened = await this.#once(id, 'request', () => this.#leafOfRequest(open));
    const votes = await Promise.all(
      counting.map(async (vote) => ({
        ...vote,
        leafIndex: await this.#once(id, voteIdentityOf(vote), () => this.#leafOfVote(open, vote, opened)),
      })),
    );
    return { opened, votes };
  }

  async #leafOfRequest({ row, act, quorum, facts }: OpenApproval): Promise<number> {
    const { audit } = this.#options;
    const leaf = row.openedLeaf!;
    if (act.origin === audit.origin) {
      if (await this.#isInLog(leaf, OPERATIONS.open, { approval: row.id })) return leaf;
    }
    return await appendApprovalEntry(audit, requestCopyDraft(row.id, act, quorum, leaf, facts));
  }

  async #leafOfVote({ row, act }: OpenApproval, vote: CastVote, opened: number): Promise<number> {
    const { audit } = this.#options;
    const { leafIndex, signature } = vote;
    const isOurs = act.origin === audit.origin && vote.origin === undefined;
    // Verifiers require the request to precede its votes, so a copied request needs copies of local votes too.
    if (isOurs && leafIndex > opened) {
      if (await this.#isInLog(leafIndex, OPERATIONS.approve, { approval: row.id, signature })) {
        return leafIndex;
      }
    }
    return await appendApprovalEntry(audit, voteCopyDraft(row.id, act, vote));
  }

  /** The shared rows outlast a revert of the local log, which then has other entries at their leaf indexes. */
  async #isInLog(leaf: number, operation: string, detail: object): Promise<boolean> {
    const entry = await this.#entryAt(leaf);
    if (entry?.operation !== operation) return false;
    return Object.entries(detail).every(
      ([name, value]) => canonicalize(entry.detail?.[name] ?? '') === canonicalize(value),
    );
  }

  async #entryAt(leaf: number): Promise<EntryDraft | undefined> {
    if (leaf >= this.#log.size) return undefined;
    try {
      for await (const { entry } of this.#log.read(leaf)) return entry;
    } catch {
      // A verifier could not read the entry either, so it needs a copy.
    }
    return undefined;
  }

  #once(id: string, name: string, findLeaf: () => Promise<number>): Promise<number> {
    const citations = this.#citations.getOrInsertComputed(id, () => new Map());
    return citations.getOrInsertComputed(name, () => {
      const found = findLeaf().then(
        (leaf) => {
          citation.leaf = leaf;
          return leaf;
        },
        (error: unknown) => {
          citations.delete(name);
          throw error;
        },
      );
      const citation: Citation = { found, leaf: undefined };
      return citation;
    }).found;
  }

  /** Returns the lowest local leaf index that a use of an open approval may still cite. */
  neededFrom(): number {
    const { approvals, audit } = this.#options;
    let least = Number.POSITIVE_INFINITY;
    for (const { act, row } of approvals.values())
      if (act.origin === audit.origin) least = Math.min(least, row.openedLeaf!);
    for (const citations of this.#citations.values()) {
      for (const { leaf = least } of citations.values()) least = Math.min(least, leaf);
    }
    return least;
  }

  sweep(): void {
    for (const id of this.#citations.keys()) {
      if (this.#options.approvals.get(id) === undefined) this.#citations.delete(id);
    }
  }
}
