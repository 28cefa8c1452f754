/**
 * Votes on approvals: an approver's signature is verified, its row written, then its entry, and only then it counts. A
 * rejection, and who takes back what he asked for, end an approval.
 */

import type { Quorum } from '../../policy/quorum.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import { Failure } from '../common/errors/failure.ts';
import type { ApprovalLists } from './approval-lists.ts';
import type { AskingOptions } from './asking.ts';
import { type Actor, OPERATIONS, refusalDraft, voteCopyDraft, voteDraft } from './audit/approval-entries.ts';
import type { OpenApproval } from './open-approvals.ts';
import {
  answered,
  appended,
  closedAlready,
  noSuch,
  requireContent,
  requireReason,
  requireRoom,
} from './refusals.ts';
import type { VoteSignature } from './request/act.ts';
import {
  approverObjection,
  type CastVote,
  isQuorate,
  isSameKey,
  keyObjection,
  presenceObjection,
} from './signatures/tally.ts';
import { keptSignature } from './signatures/vote-signature.ts';
import { VOID } from './validity.ts';
import type { ApprovalView } from './views/approval-view.ts';

/** Who votes: an approver, as the connection or the sign-in says. */
export interface Voter extends Actor {
  readonly approver: string;
}

interface VotingOptions extends AskingOptions {
  readonly lists: ApprovalLists;
}

/** No vote has a longer number: an entry that has room with it has room with any. */
const WIDEST_NUMBER = 9999;

export class Voting {
  readonly #options: VotingOptions;
  /** Votes whose rows may be there and whose entries are not. */
  readonly #underway = new Set<{ readonly id: string; readonly person: string }>();

  constructor(options: VotingOptions) {
    this.#options = options;
  }

  /**
   * Takes an approver's signature: by whoever hands it in, for the person whose key made it.
   *
   * @param person whose signature it is; `by` may hand in another's
   * @param proof `contentProof` of what lies beside the act, where the act has only its digest
   * @throws Failure
   */
  approve(
    id: string,
    person: string,
    signature: VoteSignature,
    by: Voter,
    proof: string,
  ): Promise<ApprovalView> {
    return this.#onRecord(by, OPERATIONS.approve, id, async () => {
      const { store, votes, audit, others, requireState } = this.#options;
      requireState();
      if (others !== undefined) await others.catchUp();
      const open = await this.#votable(this.#options.approvals.get(id), id, by);
      if (open.act.content.kind === 'attached')
        requireContent(id, await answered(store.attachment(id)), proof);
      const context = votes.context();
      const objection = approverObjection(person, open.quorum, open.act, context);
      if (objection !== undefined) throw new Failure('POLICY_DENIED', `\`${person}\` ${objection}`);
      const { key, verification } = await votes.keyOf(person, signature, open);
      const kept = keptSignature(signature);
      const problem =
        keyObjection(person, key, open.quorum, context) ??
        presenceObjection({ signature }, verification, open.quorum);
      if (problem !== undefined) throw new Failure('POLICY_DENIED', `\`${person}\` ${problem}`);
      // The signature was read meanwhile: a rejection may have come between.
      await this.#votable(this.#options.approvals.get(id), id, by);
      const draft = (number: number) =>
        voteDraft(id, open.act, by, { number, approver: person, key, signature: kept });
      requireRoom(draft(WIDEST_NUMBER));
      const origin = open.act.origin === audit.origin ? {} : { origin: audit.origin };
      const cast = { approver: person, key, signature: kept, ...origin };
      if (others !== undefined)
        requireRoom(voteCopyDraft(id, open.act, { ...cast, leafIndex: Number.MAX_SAFE_INTEGER }));
      const underway = { id, person };
      this.#underway.add(underway);
      try {
        const number = await this.#add(open, underway, cast);
        const leafIndex = await appended(audit, draft(number));
        const vote: CastVote = { ...cast, leafIndex };
        votes.verified(vote, verification);
        await this.#count(open, number, vote);
      } finally {
        this.#underway.delete(underway);
      }
      return this.#view(id);
    });
  }

  /**
   * One vote for each person, and none on what is closed: the store decides, where two that come at once meet. A vote that
   * still comes in when the time of the approval ends is on record and makes nothing possible: time is looked at in each use.
   */
  async #add(
    open: OpenApproval,
    underway: { readonly id: string; readonly person: string },
    { key, signature, origin }: Omit<CastVote, 'leafIndex'>,
  ): Promise<number> {
    const { store, votes, others } = this.#options;
    const { id, person } = underway;
    const before = (await answered(store.votes([id]))).filter(({ approver }) => approver === person);
    if (others !== undefined) await others.refresh();
    // Not before that answer: another vote of this approver may have come, or begun to count, while it was on its way.
    const counting = votes.counting(open, open.quorum);
    // What is approved can be signed with a person's next key too, so that it stays approved when the old key is removed.
    const isRenewal =
      isQuorate(counting, open.quorum) &&
      !open.votes.some((vote) => vote.approver === person && isSameKey(vote.key, key));
    if (!isRenewal && counting.some(({ approver }) => approver === person)) throw votedAlready(person);
    const isAlone = ![...this.#underway].some(
      (other) => other !== underway && other.id === id && other.person === person,
    );
    // Those that count no more, and those whose entry was never written: after a failure, a vote can be given again.
    const beside = before.filter(({ leaf }) => isAlone || leaf !== null).map(({ number }) => number);
    const added = await answered(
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
    if (added === 'voted') throw votedAlready(person);
    if (added === 'closed') throw await this.#closed(id);
    return added;
  }

  /**
   * Its row and its entry are durable, so that it counts, whatever the store answers now. Votes that come at once each join
   * those before them in one turn of the event loop: one of them finds that there are as many as it takes.
   */
  async #count(open: OpenApproval, number: number, vote: CastVote): Promise<void> {
    const { store, votes, notices, endings, clock, others } = this.#options;
    const { id } = open.row;
    open.votes = [...open.votes, vote];
    // In a cluster another broker may count a vote at this moment: only the rows have both.
    const isApproved =
      others === undefined &&
      !open.isApproved &&
      this.#options.approvals.stands(open) &&
      isQuorate(votes.counting(open, open.quorum), open.quorum);
    if (isApproved) open.isApproved = true;
    try {
      const notice = isApproved ? notices.row(id, 'approved', clock.now()) : undefined;
      const counted = { approval: id, number, leaf: vote.leafIndex };
      const step = () => answered(store.countVote(counted, isApproved, notice));
      await endings.insist(`vote ${id} ${number}`, step);
      if (others !== undefined) await others.counted(open);
    } finally {
      notices.changed();
    }
  }

  /** Final. Needs no signature: it makes nothing possible, and one over the act would read as an approval. */
  reject(id: string, reason: string, by: Voter): Promise<ApprovalView> {
    return this.#onRecord(by, OPERATIONS.reject, id, async () => {
      const { votes, others, requireState } = this.#options;
      requireState();
      requireReason(reason);
      if (others !== undefined) await others.catchUp();
      // Also what has its last use out: that use may come back, and must not find it open.
      const open = await this.#votable(this.#unsettled(id), id, by);
      const objection = approverObjection(by.approver, open.quorum, open.act, votes.context());
      if (objection !== undefined) throw new Failure('POLICY_DENIED', `\`${by.approver}\` ${objection}`);
      return this.#end(open, 'rejected', reason, by, by.approver);
    });
  }

  /** By who asked. */
  async withdraw(id: string, by: Actor): Promise<ApprovalView> {
    const { others, requireState } = this.#options;
    requireState();
    if (others !== undefined) await others.catchUp();
    const open = this.#unsettled(id);
    if (open === undefined || open.act.requester !== by.spiffeId) throw noSuch();
    // As after a rejection: whoever asks and takes back in turn would still have told approvers each time.
    return this.#end(open, 'withdrawn', 'by who asked', by, undefined);
  }

  #unsettled(id: string): OpenApproval | undefined {
    return this.#options.approvals.unsettled(id) ?? this.#options.others?.lastUsed(id);
  }

  async #end(
    open: OpenApproval,
    state: 'rejected' | 'withdrawn',
    reason: string,
    by: Actor,
    approver: string | undefined,
  ): Promise<ApprovalView> {
    const { id } = open.row;
    // Of two who end it at once, the store hears one first; the other is told what became of it.
    if (!(await this.#options.endings.close(open, { state, reason }, by, approver)))
      throw await this.#closed(id);
    return this.#view(id);
  }

  /** What this person may still vote on. @throws Failure */
  async #votable(open: OpenApproval | undefined, id: string, by: Voter): Promise<OpenApproval> {
    const { store, votes, validity, endings } = this.#options;
    if (open === undefined) {
      const row = await answered(store.find(id));
      if (row === undefined || !votes.mayVoteOn(by.approver, JSON.parse(row.quorum) as Quorum))
        throw noSuch();
      throw closedAlready(row);
    }
    if (!votes.mayVoteOn(by.approver, open.quorum)) throw noSuch();
    validity.now();
    if (validity.isOver(open)) throw new Failure('REQUEST_INVALID', 'the approval has expired');
    if (open.ending !== undefined) throw closedAlready(open.ending);
    if (validity.isVoid(open)) {
      await endings.end(open, VOID);
      throw new Failure(
        'REQUEST_INVALID',
        'the rule or the key has changed since: it has to be asked for again',
      );
    }
    return open;
  }

  async #closed(id: string): Promise<Failure> {
    const row = await answered(this.#options.store.find(id));
    return row === undefined ? noSuch() : closedAlready(row);
  }

  async #view(id: string): Promise<ApprovalView> {
    const row = await answered(this.#options.store.find(id));
    if (row === undefined) throw noSuch();
    return this.#options.lists.view(row);
  }

  /** A vote that is refused is on record as well. */
  async #onRecord<T>(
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

function votedAlready(person: string): Failure {
  return new Failure('REQUEST_INVALID', `\`${person}\` has approved this already: another person is needed`);
}
