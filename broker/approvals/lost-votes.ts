/**
 * Reports votes that stop counting because the policy no longer enrols their key, or because their approver has since
 * acted in the run. Each loss produces a notification, a change event and an audit entry. This is only reporting: every
 * use recounts the votes (signatures/tally.ts).
 */

import type { AuditLog } from '../audit/entry/entry.ts';
import type { ApprovalCloserOptions } from './approval-closer.ts';
import { lostVoteDraft } from './audit/approval-entries.ts';
import type { OpenApproval } from './open-approvals.ts';
import { appendApprovalEntry, awaitStore } from './refusals.ts';
import { checkOwnRun } from './request/verified-claims.ts';
import { type CastVote, isEnrolled } from './signatures/tally.ts';
import type { VoteCheck } from './vote-check.ts';

type Options = ApprovalCloserOptions & {
  readonly votes: VoteCheck;
  readonly audit: Pick<AuditLog, 'failure'>;
};

export class LostVotes {
  readonly #options: Options;
  /** Leaf indexes of the votes whose loss is already audited. `checkState` fills the set at startup. */
  told = new Set<number>();

  constructor(options: Options) {
    this.#options = options;
  }

  /** Recounts all open approvals in one store write, once a second. @throws Failure; the next call retries */
  async run(): Promise<void> {
    const { approvals, validity, votes, store, notifier, audit, clock } = this.#options;
    const lost = new Set<number>();
    const changed = [...approvals.values()].flatMap((open) => {
      for (const { leafIndex } of findLostVotes(open, votes)) lost.add(leafIndex);
      // Votes lost since the last run, or restored by a vote with another key or by re-enrolment.
      const changedVotes = open.votes.filter(
        ({ leafIndex }) => lost.has(leafIndex) !== this.told.has(leafIndex),
      );
      const hasChanged = changedVotes.length > 0 || hasFinishedWaiting(open, votes);
      if (!hasChanged || !approvals.stands(open) || validity.due(open) !== undefined) return [];
      const { approvals: left, needed, isMet: isApproved } = votes.progress(open, open.quorum);
      const gone = changedVotes.filter(({ leafIndex }) => lost.has(leafIndex));
      let kind: 'vote-lost' | 'approved' | undefined;
      if (gone.length > 0) kind = 'vote-lost';
      else if (isApproved && !open.isApproved) kind = 'approved';
      // Clear the flag now: a vote that restores the quorum may arrive during the store write.
      if (!isApproved) open.isApproved = false;
      const { id } = open.row;
      const drafts = gone.map((vote) =>
        lostVoteDraft(id, open.act, vote, this.#options.policy().hash, {
          approvals: left,
          needed,
          why: lossOf(vote, open, votes),
        }),
      );
      return [
        { open, drafts, recount: { id, isApproved, notice: kind && notifier.row(id, kind, clock.now()) } },
      ];
    });
    if (changed.length > 0) {
      // Otherwise every run would resend the notifications while the audit log is unwritable.
      if (audit.failure !== undefined) return;
      await awaitStore(store.recount(changed.map(({ recount }) => recount)));
      for (const { open, recount } of changed) open.isApproved ||= recount.isApproved;
      notifier.changed();
      await Promise.all(
        changed.flatMap(({ drafts }) => drafts.map((draft) => appendApprovalEntry(audit, draft))),
      );
    }
    this.told = lost;
  }
}

/** No vote marks an approval with a waiting period as approved, so the recount does. */
function hasFinishedWaiting(open: OpenApproval, check: VoteCheck): boolean {
  if (open.isApproved || open.quorum.waitMs === undefined) return false;
  return check.isMet(open, open.quorum);
}

/** Returns the last vote of each approver who acted in the run, or has no vote with an enrolled key. */
export function findLostVotes(open: OpenApproval, check: VoteCheck): readonly CastVote[] {
  const { votes } = open;
  const stands = (vote: CastVote): boolean => lossOf(vote, open, check) === undefined;
  if (votes.every(stands)) return [];
  const byPerson = Map.groupBy(votes, ({ approver }) => approver);
  return [...byPerson.values()].flatMap((own) => (own.some(stands) ? [] : own.slice(-1)));
}

/** Returns why the vote is lost, if it is. */
export function lossOf(
  { approver, key }: CastVote,
  open: OpenApproval,
  check: VoteCheck,
): string | undefined {
  const { policy } = check.context();
  const person = policy.approvers.get(approver);
  if (!isEnrolled(approver, key, policy)) return 'its key is not enrolled any more';
  if (!person?.alsoActsAs?.length) return undefined;
  if (checkOwnRun(person, check.requesters(open).claimSets) === undefined) return undefined;
  return 'its approver acted in the run';
}
