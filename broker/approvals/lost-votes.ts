/**
 * Tells of votes that open approvals lose because the policy no longer has the key that made them: a notice, a change for those who
 * watch, and an entry. It decides nothing: whether a vote counts is looked at in every use (signatures/tally.ts).
 */

import type { ApprovalPolicy } from '../../policy/quorum.ts';
import type { AuditLog } from '../audit/entry/entry.ts';
import { lostVoteDraft } from './audit/approval-entries.ts';
import type { EndingOptions } from './ending.ts';
import type { OpenApproval } from './open-approvals.ts';
import { answered, appended } from './refusals.ts';
import { type CastVote, isEnrolled, isQuorate } from './signatures/tally.ts';
import type { VoteCheck } from './vote-check.ts';

type Options = EndingOptions & { readonly votes: VoteCheck; readonly audit: Pick<AuditLog, 'failure'> };

export class LostVotes {
  readonly #options: Options;
  /** Leaf indexes of the votes that are lost, and on record as that. `checkState` fills it at the start. */
  told = new Set<number>();

  constructor(options: Options) {
    this.#options = options;
  }

  /** Once a second, for all open approvals in one step of the store. @throws Failure the next run does it again */
  async run(): Promise<void> {
    const { approvals, validity, votes, store, notices, audit, clock } = this.#options;
    const lost = new Set<number>();
    const changed = [...approvals.values()].flatMap((open) => {
      for (const { leafIndex } of lostBy(open, this.#options.policy())) lost.add(leafIndex);
      // Lost since the last run, or made up for: by a vote with another key, or because the key is back.
      const news = open.votes.filter(({ leafIndex }) => lost.has(leafIndex) !== this.told.has(leafIndex));
      if (news.length === 0 || !approvals.stands(open) || validity.due(open) !== undefined) return [];
      const counting = votes.counting(open, open.quorum);
      const isApproved = isQuorate(counting, open.quorum);
      const gone = news.filter(({ leafIndex }) => lost.has(leafIndex));
      const kind = gone.length > 0 ? 'vote-lost' : isApproved && !open.isApproved ? 'approved' : undefined;
      // At once: the vote that completes it again may come while the store is asked.
      if (!isApproved) open.isApproved = false;
      const { id } = open.row;
      const left = { approvals: counting.length, needed: open.quorum.approvals };
      const drafts = gone.map((vote) => lostVoteDraft(id, open.act, vote, this.#options.policy().hash, left));
      return [
        { open, drafts, recount: { id, isApproved, notice: kind && notices.row(id, kind, clock.now()) } },
      ];
    });
    if (changed.length > 0) {
      // Otherwise each run would send the notices again for as long as no entry can be written.
      if (audit.failure !== undefined) return;
      await answered(store.recount(changed.map(({ recount }) => recount)));
      for (const { open, recount } of changed) open.isApproved ||= recount.isApproved;
      notices.changed();
      await Promise.all(changed.flatMap(({ drafts }) => drafts.map((draft) => appended(audit, draft))));
    }
    this.told = lost;
  }
}

/** The last vote of each person none of whose votes has an enrolled key. */
export function lostBy({ votes }: OpenApproval, policy: ApprovalPolicy): readonly CastVote[] {
  const holds = ({ approver, key }: CastVote): boolean => isEnrolled(approver, key, policy);
  if (votes.every(holds)) return [];
  const byPerson = Map.groupBy(votes, ({ approver }) => approver);
  return [...byPerson.values()].flatMap((own) => (own.some(holds) ? [] : own.slice(-1)));
}
