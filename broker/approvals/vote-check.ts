/**
 * Checks votes on open approvals: which signatures verify, and whose approvals count by the policy in force.
 *
 * Owns what it remembers of pure results alone: of a signature that it verifies over its document, of a key how it reads.
 * Who is enrolled, in a group, frozen or the one who asks is looked at again each time.
 */

import type { ApprovalPolicy, ApproverKey, Quorum } from '../../policy/quorum.ts';
import { Failure } from '../common/errors/failure.ts';
import type { OpenApproval } from './open-approvals.ts';
import type { VoteSignature } from './request/act.ts';
import type { RelyingParty } from './signatures/passkey.ts';
import {
  approverObjection,
  type CastVote,
  countingVotes,
  type IsFrozen,
  keyObjection,
  placeOf,
  type TallyContext,
} from './signatures/tally.ts';
import { voteFault } from './signatures/vote-fault.ts';
import { spkiOf, type VerifiedVote, VoteFormatError, verifyVote } from './signatures/vote-signature.ts';

export interface VoteCheckOptions {
  readonly policy: () => ApprovalPolicy;
  readonly isFrozen: IsFrozen;
  /** Whether a token that the broker logs in to has this key (SubjectPublicKeyInfo, DER). */
  readonly isTokenKey: (spki: Uint8Array) => boolean;
  /** Where passkeys are used; undefined: none count. */
  readonly relyingParty?: RelyingParty | undefined;
}

const MAX_KEYS = 10_000;

export class VoteCheck {
  readonly #options: VoteCheckOptions;
  /** Signatures that verify: a pure function of document, key and signature, so that it never goes stale. */
  readonly #verified = new WeakMap<CastVote, VerifiedVote>();
  readonly #spkis = new Map<string, Buffer>();

  constructor(options: VoteCheckOptions) {
    this.#options = options;
  }

  /** Before `counting`: a vote that was not verified counts for nobody. */
  async verify({ votes, row }: Pick<OpenApproval, 'votes' | 'row'>): Promise<void> {
    for (const vote of votes) {
      if (this.#verified.has(vote)) continue;
      let verification: VerifiedVote | undefined;
      try {
        verification = await verifyVote(vote.signature, vote.key, row.act, this.#options.relyingParty);
      } catch (error) {
        if (!(error instanceof VoteFormatError)) throw error;
      }
      // What does not verify is looked at again: the pages' own address may be known only later.
      if (verification !== undefined) this.#verified.set(vote, verification);
    }
  }

  /** What `keyOf` says of this vote. */
  verified(vote: CastVote, verification: VerifiedVote): void {
    this.#verified.set(vote, verification);
  }

  /** The votes that count now for this quorum, one for each person. */
  counting({ votes, act }: Pick<OpenApproval, 'votes' | 'act'>, quorum: Quorum): readonly CastVote[] {
    return countingVotes(votes, quorum, act, this.context(), (vote) => this.#verified.get(vote));
  }

  /** Why votes cannot count now, by their place; each text has the approver as its subject. */
  objections({ votes, act, quorum }: OpenApproval): ReadonlyMap<string, string | undefined> {
    const context = this.context();
    return new Map(
      votes.map(({ approver, key, ...vote }) => [
        placeOf(vote),
        approverObjection(approver, quorum, act, context) ?? keyObjection(approver, key, quorum, context),
      ]),
    );
  }

  context(): TallyContext {
    return {
      policy: this.#options.policy(),
      isFrozen: this.#options.isFrozen,
      isBrokersOwn: (key) => this.#isBrokersOwn(key),
    };
  }

  /** The key of this person that made the signature. @throws Failure REQUEST_INVALID, POLICY_DENIED */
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
    throw new Failure('POLICY_DENIED', `the signature, said to be of \`${person}\`, ${text}`, {
      metadata: { signature_fault: kind },
    });
  }

  /** Whether this approver is one of those whom the quorum asks: those may see it. */
  mayVoteOn(approver: string, { groups }: Pick<Quorum, 'groups'>): boolean {
    const policy = this.#options.policy();
    return policy.approvers.has(approver) && groups.some((group) => policy.groupMembers(group).has(approver));
  }

  /** The approver that this SPIFFE ID is; undefined: none. A frozen one is none. */
  approverOf(spiffeId: string): string | undefined {
    for (const approver of this.#options.policy().approvers.values())
      if (approver.spiffeId === spiffeId) return this.#options.isFrozen(approver) ? undefined : approver.id;
    return undefined;
  }

  /** Fails closed: a key that cannot be read could be anybody's. */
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
