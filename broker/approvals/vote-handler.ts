/**
 * Handles votes, rejections and withdrawals. A vote counts only after its signature is verified, its row is written and
 * then its audit entry is durable.
 */

import { OPERATIONS as KEY_USES } from '../../policy/operations.ts';
import type { Quorum } from '../../policy/quorum.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import { Failure } from '../common/errors/failure.ts';
import type { ApprovalRow } from '../state/tables/approval-rows.ts';
import type { ApprovalLists } from './approval-lists.ts';
import type { ApprovalRequestsOptions } from './approval-requests.ts';
import { type Actor, OPERATIONS, refusalDraft, voteCopyDraft, voteDraft } from './audit/approval-entries.ts';
import type { ApprovalUses } from './local-uses.ts';
import type { OpenApproval } from './open-approvals.ts';
import {
  alreadyClosedFailure,
  appendApprovalEntry,
  awaitStore,
  noSuchApproval,
  rejectedTooLateFailure,
  requireContent,
  requireFitsInEntry,
  requireReason,
  tooLateText,
} from './refusals.ts';
import { ANY, BY_THE_REQUESTER, hasAttachment, type VoteSignature } from './request/approval-request.ts';
import { BY_AN_OPERATOR } from './request-quota.ts';
import {
  type CastVote,
  checkApproverEligibility,
  checkApproverKey,
  checkUserPresence,
  type DatedSignature,
  isSameKey,
} from './signatures/tally.ts';
import { storedSignature } from './signatures/vote-signature.ts';
import { checkSoleVoter } from './sole-voter.ts';
import type { ApprovalView } from './views/approval-view.ts';

/** An approver, authenticated by the connection or by a web console session. */
export interface Voter extends Actor {
  readonly approver: string;
}

interface VotingOptions extends ApprovalRequestsOptions {
  readonly lists: ApprovalLists;
  readonly uses: Pick<ApprovalUses, 'releasePreReserved'>;
}

/** The widest possible vote number, used to check that the audit entry will fit. */
const WIDEST_NUMBER = 9999;

export class VoteHandler {
  readonly #options: VotingOptions;
  /** Votes whose rows may be written but whose audit entries are not. */
  readonly #pending = new Set<{ readonly id: string; readonly person: string }>();

  constructor(options: VotingOptions) {
    this.#options = options;
  }

  /**
   * Records the vote of `person`, which another approver (`by`) may submit. `proof` is the `contentProof` of the
   * attachment, if there is one. @throws Failure
   */
  approve(
    id: string,
    person: string,
    signature: VoteSignature,
    by: Voter,
    proof: string,
  ): Promise<ApprovalView> {
    return this.#auditingRefusals(by, OPERATIONS.approve, id, async () => {
      const { store, votes, audit, others, requireState } = this.#options;
      requireState();
      if (others !== undefined) await others.catchUp();
      const open = await this.#requireOpen(id, person, by);
      if (hasAttachment(open.act.content)) requireContent(id, await awaitStore(store.attachment(id)), proof);
      const context = votes.context();
      this.#requireEligible(person, open);
      const { key, verification } = await votes.keyOf(person, signature, open);
      const problem =
        checkApproverKey(person, key, open.quorum, context) ??
        checkUserPresence({ signature }, verification, open.quorum);
      if (problem !== undefined) {
        throw new Failure('POLICY_DENIED', `\`${person}\` ${problem}`, { because: 'approval-terms' });
      }
      // Check again: a rejection may have arrived during signature verification.
      await this.#requireOpen(id, person, by);
      const kept = this.#dated(storedSignature(signature), person, open);
      const draft = (number: number) =>
        voteDraft(id, open.act, by, { number, approver: person, key, signature: kept });
      requireFitsInEntry(draft(WIDEST_NUMBER));
      const origin = open.act.origin === audit.origin ? {} : { origin: audit.origin };
      const cast = { approver: person, key, signature: kept, ...origin };
      if (others !== undefined)
        requireFitsInEntry(voteCopyDraft(id, open.act, { ...cast, leafIndex: Number.MAX_SAFE_INTEGER }));
      const underway = { id, person };
      this.#pending.add(underway);
      try {
        const number = await this.#add(open, underway, cast);
        const leafIndex = await appendApprovalEntry(audit, draft(number));
        const vote: CastVote = { ...cast, leafIndex };
        votes.verified(vote, verification);
        await this.#count(open, number, vote);
      } finally {
        this.#pending.delete(underway);
      }
      return this.#view(id, by.approver);
    });
  }

  /** A vote that is sent again after a lost response may find the request closed, and learns that it was recorded. */
  async #requireOpen(id: string, person: string, by: Voter): Promise<OpenApproval> {
    const { approvals, store } = this.#options;
    const open = approvals.get(id);
    if (open !== undefined) return await this.#requireVotable(open, by);
    const closed = alreadyClosedFailure(await this.#visibleRow(id, by));
    const cast = await awaitStore(store.votes([id]));
    if (!cast.some(({ approver, leaf }) => approver === person && leaf !== null)) throw closed;
    throw alreadyVoted(person, closed.message);
  }

  /** @throws Failure POLICY_DENIED if `person` may not vote on this request */
  #requireEligible(person: string, open: OpenApproval): void {
    const { votes } = this.#options;
    const context = votes.context();
    const rejectionReason =
      checkApproverEligibility(person, open.quorum, votes.requesters(open), context) ??
      checkSoleVoter(person, open.quorum, open.act, context.policy);
    if (rejectionReason === undefined) return;
    const shortage = votes.shortage(open);
    throw new Failure('POLICY_DENIED', `\`${person}\` ${rejectionReason}${shortage ? `; ${shortage}` : ''}`, {
      because: 'approval-terms',
    });
  }

  /** Under a waiting period, adds the time from which the vote counts. @throws Failure REQUEST_INVALID if it is too late */
  #dated(signature: VoteSignature, person: string, open: OpenApproval): DatedSignature {
    if (open.act.waitSeconds === undefined) return signature;
    const { votes } = this.#options;
    const { counting, isTooLate } = votes.progress(open, open.quorum);
    if (isTooLate) throw new Failure('REQUEST_INVALID', tooLateText(open.act));
    // A vote that is signed again with a new key keeps its time, so that removing the old key starts no new wait.
    const renewed = counting.find(({ approver }) => approver === person);
    if (renewed === undefined) return { ...signature, countsFrom: votes.waits.latestNow(open) };
    const waitMs = open.act.waitSeconds * 1000;
    return { ...signature, countsFrom: votes.waits.of(renewed, waitMs).endsAt - waitMs };
  }

  /**
   * Inserts the vote's row. The store atomically refuses duplicate votes and votes on closed approvals. A vote that
   * races with expiry is audited but grants nothing, because every use checks the time.
   */
  async #add(
    open: OpenApproval,
    underway: { readonly id: string; readonly person: string },
    { key, signature, origin }: Omit<CastVote, 'leafIndex'>,
  ): Promise<number> {
    const { store, votes, others } = this.#options;
    const { id, person } = underway;
    const before = (await awaitStore(store.votes([id]))).filter(({ approver }) => approver === person);
    if (others !== undefined) await others.refresh();
    // Count after the read: another vote by this approver may have arrived or started to count meanwhile.
    const { counting, hasVotes } = votes.progress(open, open.quorum);
    // An approver may sign again with a new key, so that the request stays approved when the old key is removed.
    const isRenewal =
      hasVotes && !open.votes.some((vote) => vote.approver === person && isSameKey(vote.key, key));
    if (!isRenewal && counting.some(({ approver }) => approver === person)) throw alreadyVoted(person);
    const isAlone = ![...this.#pending].some(
      (other) => other !== underway && other.id === id && other.person === person,
    );
    // Allow the vote beside rows that no longer count or have no audit entry, so that a failed vote can be retried.
    const beside = before.filter(({ leaf }) => isAlone || leaf !== null).map(({ number }) => number);
    const added = await awaitStore(
      store.addVote(
        {
          approval: id,
          approver: person,
          key: JSON.stringify(key),
          signature: canonicalize(signature),
          origin,
        },
        beside,
      ),
    );
    if (added === 'voted') throw alreadyVoted(person);
    if (added === 'closed') throw await this.#closedFailure(id);
    return added;
  }

  /**
   * Counts a vote whose row and audit entry are durable, even if the store write here fails. Each vote is added and
   * tallied in one turn of the event loop, so exactly one of several concurrent votes completes the quorum.
   */
  async #count(open: OpenApproval, number: number, vote: CastVote): Promise<void> {
    const { store, votes, notifier, closer, clock, others } = this.#options;
    const { id } = open.row;
    open.votes = [...open.votes, vote];
    // In a cluster another broker may be counting a vote too, and only the rows have both.
    const isApproved =
      others === undefined &&
      !open.isApproved &&
      this.#options.approvals.stands(open) &&
      votes.isMet(open, open.quorum);
    if (isApproved) open.isApproved = true;
    try {
      const notice = isApproved ? notifier.row(id, 'approved', clock.now()) : undefined;
      const counted = { approval: id, number, leaf: vote.leafIndex };
      const step = () => awaitStore(store.countVote(counted, isApproved, notice));
      await closer.runOrQueueRetry(`vote ${id} ${number}`, step);
      if (others !== undefined) await others.counted(open);
    } finally {
      notifier.changed();
    }
  }

  /**
   * Any approver in the quorum's groups may reject, even one who may not vote. It needs no signature: a rejection
   * grants nothing, and a signature could be replayed as a vote. The same rejection succeeds again. @throws Failure
   */
  reject(id: string, reason: string, by: Voter): Promise<ApprovalView> {
    return this.#auditingRefusals(by, OPERATIONS.reject, id, async () => {
      const { closer, lists, others, requireState, validity } = this.#options;
      requireState();
      requireReason(reason);
      if (others !== undefined) await others.catchUp();
      const outcome = { state: 'rejected', reason } as const;
      // Include approvals whose last use is in flight, so that releasing that use cannot reopen them.
      const open = this.#unsettled(id);
      if (open !== undefined) {
        // An uncertain clock must not keep anybody from stopping an approval that may become usable again.
        await this.#requireLive(open, by, () => validity.isCertainlyExpired(open));
        this.#requireUnfrozen(by.approver);
        if (await this.#close(open, outcome, by, by.approver)) return this.#view(id, by.approver);
      }
      const row = await this.#visibleRow(id, by);
      const isRetry = row.state === 'rejected' && row.closedBy === by.approver && row.reason === reason;
      if (!isRetry) throw rejectedTooLateFailure(row);
      await closer.finishClosing(id, outcome, by.approver);
      return lists.view(row, by.approver);
    });
  }

  /** @throws Failure POLICY_DENIED */
  #requireUnfrozen(id: string): void {
    const { policy, isFrozen } = this.#options.votes.context();
    const approver = policy.approvers.get(id);
    if (approver !== undefined && !isFrozen(approver)) return;
    throw new Failure('POLICY_DENIED', `\`${id}\` is frozen`, { because: 'approval-terms' });
  }

  /** Withdraws an approval. Only its requester, or for a key use an operator whose role allows it, may do this. */
  async withdraw(id: string, by: Actor, isOperator: boolean): Promise<ApprovalView> {
    const { others, requireState } = this.#options;
    requireState();
    if (others !== undefined) await others.catchUp();
    const open = this.#unsettled(id);
    if (open === undefined || (!isOperator && open.act.requester !== by.spiffeId)) throw noSuchApproval();
    // Otherwise one operator could veto a governed change, such as their own removal.
    if (isOperator && ![ANY, ...KEY_USES].includes(open.act.operation)) {
      throw new Failure(
        'POLICY_DENIED',
        'only its requester can withdraw a governance or lifecycle request: ask an approver to reject it',
        { because: 'approval-terms' },
      );
    }
    // A withdrawal also starts a cooldown. Otherwise repeated requests could flood approvers with notifications.
    const outcome = { state: 'withdrawn', reason: isOperator ? BY_AN_OPERATOR : BY_THE_REQUESTER } as const;
    if (!(await this.#close(open, outcome, by, undefined))) throw await this.#closedFailure(id);
    return this.#view(id, undefined);
  }

  #unsettled(id: string): OpenApproval | undefined {
    return this.#options.approvals.unsettled(id) ?? this.#options.others?.lastUsed(id);
  }

  /** Returns false if the approval was closed in another way. The store picks the winner of concurrent closings. */
  async #close(
    open: OpenApproval,
    outcome: { readonly state: 'rejected' | 'withdrawn'; readonly reason: string },
    by: Actor,
    approver: string | undefined,
  ): Promise<boolean> {
    const { closer, uses } = this.#options;
    if (!(await closer.close(open, outcome, by, approver))) return false;
    // Otherwise the row would count the uses that were reserved in advance as spent.
    await uses.releasePreReserved([open]);
    return true;
  }

  /** @throws Failure */
  async #visibleRow(id: string, by: Voter): Promise<ApprovalRow> {
    const { store, votes } = this.#options;
    const row = await awaitStore(store.find(id));
    if (row === undefined) throw noSuchApproval();
    if (!votes.mayVoteOn(by.approver, JSON.parse(row.quorum) as Quorum)) throw noSuchApproval();
    return row;
  }

  /** @throws Failure */
  #requireVotable(open: OpenApproval, by: Voter): Promise<OpenApproval> {
    const { validity } = this.#options;
    return this.#requireLive(open, by, () => {
      validity.now();
      return validity.isOver(open);
    });
  }

  /** @throws Failure */
  async #requireLive(open: OpenApproval, by: Voter, isExpired: () => boolean): Promise<OpenApproval> {
    const { votes, validity, closer } = this.#options;
    if (!votes.mayVoteOn(by.approver, open.quorum)) throw noSuchApproval();
    if (isExpired()) throw new Failure('REQUEST_INVALID', 'the approval has expired');
    if (open.ending !== undefined) throw alreadyClosedFailure(open.ending);
    if (validity.isVoid(open)) {
      await closer.end(open, validity.voided(open));
      throw new Failure(
        'REQUEST_INVALID',
        'the rule or the key has changed since approval was requested: it must be requested again',
      );
    }
    return open;
  }

  async #closedFailure(id: string): Promise<Failure> {
    const row = await awaitStore(this.#options.store.find(id));
    return row === undefined ? noSuchApproval() : alreadyClosedFailure(row);
  }

  async #view(id: string, approver: string | undefined): Promise<ApprovalView> {
    const row = await awaitStore(this.#options.store.find(id));
    if (row === undefined) throw noSuchApproval();
    return this.#options.lists.view(row, approver);
  }

  async #auditingRefusals<T>(
    by: Voter,
    operation: Parameters<typeof refusalDraft>[0],
    id: string,
    run: () => Promise<T>,
  ): Promise<T> {
    try {
      return await run();
    } catch (error) {
      if (
        error instanceof Failure &&
        (error.reason === 'POLICY_DENIED' || error.reason === 'REQUEST_INVALID')
      ) {
        await this.#options.audit.appendRefusal(refusalDraft(operation, id, by, error));
      }
      throw error;
    }
  }
}

function alreadyVoted(person: string, consequence = 'each approver votes once'): Failure {
  return new Failure('REQUEST_INVALID', `\`${person}\` has already approved this request: ${consequence}`);
}
