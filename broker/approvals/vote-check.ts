/**
 * Verifies the signatures of votes on open approvals, and counts the votes under the active policy.
 *
 * It caches only pure results: verified signatures and parsed keys. Enrolment, group membership, freezes and
 * self-approval are checked on every call.
 */

import type { ApprovalPolicy, ApproverKey, Quorum } from '../../policy/quorum.ts';
import { describeBranches } from '../../policy/rule/describe-quorum.ts';
import { branchesOf, seatsMet } from '../../policy/rule/seats.ts';
import { Failure } from '../common/errors/failure.ts';
import type { OpenApproval } from './open-approvals.ts';
import { approvalTimestamp, type VoteSignature } from './request/approval-request.ts';
import { type ClaimSet, checkOwnRun } from './request/verified-claims.ts';
import type { RunActors } from './run-actors.ts';
import type { RelyingParty } from './signatures/passkey.ts';
import {
  type CastVote,
  checkApproverEligibility,
  checkApproverKey,
  checkUserPresence,
  countingVotes,
  type IsFrozen,
  isThreshold,
  meetsQuorum,
  type QuorumProgress,
  type Requesters,
  requestersOf,
  type TallyContext,
  tallySeats,
  voteKeyOf,
  waitEndOf,
} from './signatures/tally.ts';
import { storedVoteFault, voteFault } from './signatures/vote-fault.ts';
import {
  passkeyOriginOf,
  spkiOf,
  type VerifiedVote,
  VoteFormatError,
  verifyVote,
} from './signatures/vote-signature.ts';
import { type WaitingPeriodOptions, WaitingPeriods } from './waiting-periods.ts';

export interface VoteCheckOptions extends WaitingPeriodOptions, Pick<TallyContext, 'hasIssuer'> {
  readonly policy: () => ApprovalPolicy;
  readonly isFrozen: IsFrozen;
  /** True if a token that the broker logs in to holds this key (DER SubjectPublicKeyInfo). */
  readonly isTokenKey: (spki: Uint8Array) => boolean;
  /** If undefined, passkey votes do not count. */
  readonly relyingParty?: RelyingParty | undefined;
}

const MAX_KEYS = 10_000;

export class VoteCheck {
  readonly waits: WaitingPeriods;
  readonly #options: VoteCheckOptions;
  readonly #actors: RunActors;
  /** Verification depends only on the document, key and signature, so this cache never goes stale. */
  readonly #verified = new WeakMap<CastVote, VerifiedVote>();
  readonly #failed = new WeakSet<CastVote>();
  readonly #spkis = new Map<string, Buffer>();

  constructor(options: VoteCheckOptions, actors: RunActors) {
    this.waits = new WaitingPeriods(options);
    this.#actors = actors;
    this.#options = options;
  }

  /** Call this before `counting`, which ignores unverified votes. */
  async verify({ votes, row }: Pick<OpenApproval, 'votes' | 'row'>): Promise<void> {
    for (const vote of votes) {
      if (this.#verified.has(vote)) continue;
      let verification: VerifiedVote | undefined;
      try {
        verification = await verifyVote(vote.signature, vote.key, row.act, this.#partyOfStored(vote));
      } catch (error) {
        if (!(error instanceof VoteFormatError)) throw error;
      }
      // Do not cache failures: the relying party's origin may not be known until later.
      if (verification === undefined) this.#failed.add(vote);
      else this.#verified.set(vote, verification);
    }
  }

  /** A vote was checked against the pages' port when it arrived, so it outlasts a port that changes at each start. */
  #partyOfStored({ signature }: CastVote): RelyingParty | undefined {
    const party = this.#options.relyingParty;
    if (party?.hasRandomPort !== true) return party;
    const page = passkeyOriginOf(signature);
    if (page?.protocol !== 'https:' || page.hostname !== party.id) return party;
    return { id: party.id, origins: [page.origin] };
  }

  verified(vote: CastVote, verification: VerifiedVote): void {
    this.#verified.set(vote, verification);
  }

  /** Returns the votes that currently count towards `quorum`, one per approver, for a use with the claims `user`. */
  counting(open: OpenApproval, quorum: Quorum, user?: readonly ClaimSet[]): readonly CastVote[] {
    return countingVotes(open.votes, quorum, this.requesters(open, user), this.context(), (vote) =>
      this.#verified.get(vote),
    );
  }

  /** True if the votes that currently count meet `quorum`, and any waiting period is over. */
  isMet(open: OpenApproval, quorum: Quorum, user?: readonly ClaimSet[]): boolean {
    const usable = this.#usable(open, this.counting(open, quorum, user));
    return meetsQuorum(usable, quorum, this.#options.policy());
  }

  /**
   * Returns how far the votes that currently count are from `quorum`.
   * @param reservedAt for a use that is already reserved, the time by which the waiting period must have ended
   */
  progress(
    open: OpenApproval,
    quorum: Quorum,
    user?: readonly ClaimSet[],
    reservedAt?: number,
  ): QuorumProgress {
    const policy = this.#options.policy();
    const counting = this.counting(open, quorum, user);
    const usable = this.#usable(open, counting, reservedAt);
    const hasVotes = meetsQuorum(counting, quorum, policy);
    const isMet = meetsQuorum(usable, quorum, policy);
    return {
      ...tallySeats(counting, quorum, policy),
      counting,
      usable,
      hasVotes,
      isMet,
      wait: hasVotes && !isMet ? this.#wait(open, quorum, counting) : undefined,
      isTooLate: !hasVotes && this.waits.isTooLate(open),
    };
  }

  /** Takes the length of the wait from the signed document, which every use compares with the policy. */
  #usable(open: OpenApproval, counting: readonly CastVote[], reservedAt?: number): readonly CastVote[] {
    const { waitSeconds } = open.act;
    if (waitSeconds === undefined) return counting;
    const waitMs = waitSeconds * 1000;
    if (reservedAt !== undefined) return counting.filter((vote) => waitEndOf(vote, waitMs) <= reservedAt);
    const objections = this.#objections(open);
    for (const vote of open.votes) {
      if (objections.get(voteKeyOf(vote)) !== undefined) this.waits.restart(vote, waitMs);
    }
    return counting.filter((vote) => this.waits.of(vote, waitMs).leftMs <= 0);
  }

  /** Describes the period of the first vote that meets the quorum together with the earlier ones. */
  #wait({ act }: OpenApproval, quorum: Quorum, counting: readonly CastVote[]): QuorumProgress['wait'] {
    const { clock, policy } = this.#options;
    const waitMs = (act.waitSeconds ?? 0) * 1000;
    // Read the clock first, so that the time that this takes does not move the reported end.
    const now = clock.now();
    const periodOf = (vote: CastVote) => this.waits.of(vote, waitMs);
    const inOrder = counting.toSorted((a, b) => periodOf(a).endsAt - periodOf(b).endsAt);
    const last = inOrder.find((_vote, i) => meetsQuorum(inOrder.slice(0, i + 1), quorum, policy()));
    if (last === undefined) return undefined;
    const { endsAt, leftMs } = periodOf(last);
    if (!Number.isFinite(endsAt)) return undefined;
    const until = Number.isFinite(leftMs) ? Math.max(endsAt, now + leftMs) : endsAt;
    return { since: endsAt - waitMs, until: approvalTimestamp(Math.ceil(until / 1000) * 1000) };
  }

  /** Maps each vote's `voteKeyOf` key to the reason why it does not count, phrased with the approver as its subject. */
  lostReasons(open: OpenApproval): ReadonlyMap<string, string | undefined> {
    const objections = this.#objections(open);
    return new Map(
      open.votes.map((vote) => {
        const key = voteKeyOf(vote);
        return [key, objections.get(key) ?? this.#signatureFault(vote, open.quorum)];
      }),
    );
  }

  #signatureFault(vote: CastVote, quorum: Quorum): string | undefined {
    const verification = this.#verified.get(vote);
    if (verification !== undefined) return checkUserPresence(vote, verification, quorum);
    return this.#failed.has(vote) ? storedVoteFault(vote.signature, this.#partyOfStored(vote)) : undefined;
  }

  /** Like `lostReasons`, for the reasons that concern the approver and the key, and so restart a waiting period. */
  #objections({ votes, act, quorum, facts }: OpenApproval): ReadonlyMap<string, string | undefined> {
    const context = this.context();
    const requesters = this.requesters({ act, facts });
    return new Map(
      votes.map(({ approver, key, ...vote }) => [
        voteKeyOf(vote),
        checkApproverEligibility(approver, quorum, requesters, context) ??
          checkApproverKey(approver, key, quorum, context),
      ]),
    );
  }

  /** Adds everyone who acted in the run that opened the approval, or in the run of `user`, to its requesters. */
  requesters(open: Pick<OpenApproval, 'act' | 'facts'>, user: readonly ClaimSet[] = []): Requesters {
    return requestersOf(open, [...user, ...this.#actors.of([...(open.facts?.claimSets ?? []), ...user])]);
  }

  /** Returns the reason if the approvers who did not act in the run are too few for the quorum. */
  shortage(
    open: Pick<OpenApproval, 'act' | 'facts' | 'quorum'>,
    user?: readonly ClaimSet[],
  ): string | undefined {
    const { claimSets } = this.requesters(open, user);
    if (!claimSets?.length) return undefined;
    const { act, quorum } = open;
    // A freeze can be lifted while the request waits.
    const context = { ...this.context(), isFrozen: () => false };
    const eligible = [...new Set(quorum.groups.flatMap((group) => [...context.policy.groupMembers(group)]))]
      .filter((id) => checkApproverEligibility(id, quorum, act, context) === undefined)
      .flatMap((id) => context.policy.approvers.get(id) ?? []);
    const remaining = eligible.filter((one) => checkOwnRun(one, claimSets) === undefined).map(({ id }) => id);
    const acted = eligible.length - remaining.length;
    if (acted === 0) return undefined;
    if (seatsMet(quorum, remaining, context.policy)) return undefined;
    const needed = isThreshold(quorum) ? quorum.approvals : describeBranches(branchesOf(quorum));
    return `too few approvers remain: the rule needs ${needed}, and \`alsoActsAs\` bars ${acted} of its ${eligible.length} as actors of this run; start a new run in which fewer approvers start or retry jobs`;
  }

  context(): TallyContext {
    return {
      policy: this.#options.policy(),
      isFrozen: this.#options.isFrozen,
      hasIssuer: this.#options.hasIssuer,
      isBrokerHeldKey: (key) => this.#isBrokersOwn(key),
    };
  }

  /** Returns the approver's enrolled key that verifies the signature. @throws Failure REQUEST_INVALID, POLICY_DENIED */
  async keyOf(
    person: string,
    signature: VoteSignature,
    { row }: Pick<OpenApproval, 'row'>,
  ): Promise<{ readonly key: ApproverKey; readonly verification: VerifiedVote }> {
    const keys = this.#options.policy().approvers.get(person)?.keys ?? [];
    try {
      for (const key of keys) {
        const verification = await verifyVote(signature, key, row.act, this.#options.relyingParty);
        if (verification !== undefined) return { key, verification };
      }
    } catch (cause) {
      if (!(cause instanceof VoteFormatError)) throw cause;
      throw new Failure('REQUEST_INVALID', `the signature ${cause.message}`, { cause });
    }
    const { kind, text } = await voteFault(signature, keys, row.act, this.#options.relyingParty);
    throw new Failure('POLICY_DENIED', `the signature submitted for \`${person}\` ${text}`, {
      metadata: { signature_fault: kind },
    });
  }

  /** True if the approver is in one of the quorum's groups. Such approvers may also view the approval. */
  mayVoteOn(approver: string, { groups }: Pick<Quorum, 'groups'>): boolean {
    const policy = this.#options.policy();
    return policy.approvers.has(approver) && groups.some((group) => policy.groupMembers(group).has(approver));
  }

  /** Returns the id of the approver with this SPIFFE ID, or undefined if there is none or the approver is frozen. */
  approverOf(spiffeId: string): string | undefined {
    for (const approver of this.#options.policy().approvers.values())
      if (approver.spiffeId === spiffeId) return this.#options.isFrozen(approver) ? undefined : approver.id;
    return undefined;
  }

  /** Fails closed: a key that cannot be parsed is treated as one of the broker's. */
  #isBrokersOwn(key: ApproverKey): boolean {
    const name = `${key.method} ${key.publicKey}`;
    let spki = this.#spkis.get(name);
    if (spki === undefined) {
      try {
        spki = spkiOf(key);
      } catch (error) {
        if (error instanceof VoteFormatError) return true;
        throw error;
      }
      if (this.#spkis.size > MAX_KEYS) this.#spkis.clear();
      this.#spkis.set(name, spki);
    }
    return this.#options.isTokenKey(spki);
  }
}
