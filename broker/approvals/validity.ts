/**
 * Checks an approval against the clock and the active policy, regardless of its votes. It fails closed: clock
 * uncertainty can only shorten an approval's life.
 */

import type { ApprovalPolicy } from '../../policy/quorum.ts';
import { Failure } from '../common/errors/failure.ts';
import { type ScheduleClock, WatchedPeriod } from '../common/schedule-clock.ts';
import { replacedPolicy } from './governed-change.ts';
import type { ApprovalOutcome, ApprovalPeers, OpenApproval } from './open-approvals.ts';
import { REASON_EXPIRED, REASON_RULE_CHANGED } from './refusals.ts';
import type { ApprovalRequest, RequesterChain } from './request/approval-request.ts';
import type { ApprovalRequirement } from './request/approval-requirement.ts';
import { isWithin } from './request/coverage.ts';
import { type ApprovalTerms, authorityDigest, termsOf } from './request/terms.ts';

export interface ValidityOptions {
  readonly policy: () => ApprovalPolicy & { readonly maxClockDoubtMs: number };
  /** Returns the hash of the policy that a change replaces. On a canary, that is not the hash of `policy`. */
  readonly basePolicy?: (() => string) | undefined;
  readonly clock: ScheduleClock;
  /** Undefined on a standalone broker. */
  readonly others?: ApprovalPeers | undefined;
}

export const EXPIRED_OUTCOME: ApprovalOutcome = { state: 'expired', reason: REASON_EXPIRED };
export const VOIDED_OUTCOME: ApprovalOutcome = { state: 'expired', reason: REASON_RULE_CHANGED };
const OUTDATED_OUTCOME: ApprovalOutcome = {
  state: 'expired',
  reason: 'it is outdated: the policy has changed',
};
/** Maximum number of authority digests cached per policy. */
const MAX_CACHED_AUTHORITIES = 10_000;

export class Validity {
  readonly #options: ValidityOptions;
  readonly #lifetimes = new WeakMap<object, WatchedPeriod>();
  readonly #authorities = new WeakMap<object, Map<string, string>>();

  constructor(options: ValidityOptions) {
    this.#options = options;
  }

  /** @throws Failure BUSY if the clock uncertainty exceeds the policy's limit */
  now(): number {
    if (this.#isClockUncertain()) {
      throw new Failure('BUSY', 'the clock is too uncertain to determine whether approvals have expired', {
        because: 'clock-uncertain',
      });
    }
    return this.#options.clock.now();
  }

  #isClockUncertain(): boolean {
    return this.#options.clock.uncertaintyMs() > this.#options.policy().maxClockDoubtMs;
  }

  /** False for an approval that only an uncertain clock keeps from being used, because the clock may recover. */
  hasEnded(open: OpenApproval): boolean {
    if (!this.#isClockUncertain()) return this.due(open) !== undefined;
    return open.ending !== undefined || this.isVoid(open) || this.isCertainlyExpired(open);
  }

  /** True if the approval may have expired, or is certainly not yet valid. */
  isOver({ act }: { readonly act: Pick<ApprovalRequest, 'origin' | 'notBefore' | 'notAfter'> }): boolean {
    const uncertaintyMs = this.uncertaintyMs(act);
    return !isWithin(act, this.#options.clock.now(), uncertaintyMs);
  }

  /** Adds the lag behind the opening broker, so that a slow local clock neither ends nor extends the approval. */
  uncertaintyMs(act: Pick<ApprovalRequest, 'origin' | 'notBefore'>): number {
    return this.#options.clock.uncertaintyMs() + (this.#options.others?.lagMs(act) ?? 0);
  }

  /** An approval is closed only once it has expired even if the date is wrong. Until then, uses are just refused. */
  isCertainlyExpired({ act, row }: Pick<OpenApproval, 'act' | 'row'>): boolean {
    const { clock } = this.#options;
    const lifetime =
      this.#lifetimes.get(act) ?? new WatchedPeriod(clock, Date.parse(act.notBefore), row.notAfter);
    this.#lifetimes.set(act, lifetime);
    if (clock.now() - clock.uncertaintyMs() < row.notAfter) return false;
    return lifetime.leftMs() <= 0;
  }

  /** True if a change to the rule's definition has voided the approval. */
  isVoid(open: Pick<OpenApproval, 'act' | 'row' | 'isFromOtherPolicy'>): boolean {
    return !open.isFromOtherPolicy && !this.fits(open);
  }

  /** Returns how a void approval ends. */
  voided(open: Pick<OpenApproval, 'act' | 'row'>): ApprovalOutcome {
    return this.#isOutdated(open) ? OUTDATED_OUTCOME : VOIDED_OUTCOME;
  }

  get basePolicy(): string {
    return this.#options.basePolicy?.() ?? this.#options.policy().hash;
  }

  #isOutdated({ act, row }: Pick<OpenApproval, 'act' | 'row'>): boolean {
    const replaced = replacedPolicy(act, row.catalogEntry);
    return replaced !== undefined && replaced !== this.basePolicy;
  }

  /** True if the request's authority digest matches the active policy, as does the policy that it would replace. */
  fits({ act, row }: Pick<OpenApproval, 'act' | 'row'>): boolean {
    if (this.#isOutdated({ act, row })) return false;
    try {
      return this.authority(act.rule, act, act.key, row.catalogEntry) === act.authority;
    } catch (error) {
      if (error instanceof Failure) return false;
      throw error;
    }
  }

  /** Returns how the approval has ended or must end now, or undefined if it is still valid. */
  due(open: OpenApproval): ApprovalOutcome | undefined {
    if (open.ending) return open.ending;
    // An outvoted clock refuses uses and votes, but cannot tell that an approval has ended.
    const isOutvoted = this.#options.clock.outvotedByMs?.() !== undefined;
    if (!isOutvoted && this.isOver(open)) return EXPIRED_OUTCOME;
    if (this.isVoid(open)) return this.voided(open);
    return undefined;
  }

  /** @throws Failure REQUEST_INVALID, POLICY_DENIED */
  terms(approvalRequirement: ApprovalRequirement): ApprovalTerms {
    return termsOf(approvalRequirement, (...of) => this.authority(...of));
  }

  /** @throws Failure POLICY_DENIED if the active policy has no such rule */
  authority(
    rule: string,
    { requester, onBehalfOf }: RequesterChain,
    key: string,
    catalogEntry: string,
  ): string {
    const policy = this.#options.policy();
    let known = this.#authorities.get(policy);
    if (known === undefined || known.size > MAX_CACHED_AUTHORITIES) {
      known = new Map();
      this.#authorities.set(policy, known);
    }
    const name = JSON.stringify([rule, requester, onBehalfOf?.subject, key, catalogEntry]);
    let authority = known.get(name);
    if (authority === undefined) {
      const meaning = policy.authorityOf(rule, requester, key);
      if (meaning === '') throw new Failure('POLICY_DENIED', 'the policy does not allow this');
      // The approval also binds the deny rules that apply to the subject.
      const ofSubject = onBehalfOf === undefined ? '' : policy.authorityOf(rule, onBehalfOf.subject, key);
      authority = authorityDigest(meaning + ofSubject, catalogEntry);
      known.set(name, authority);
    }
    return authority;
  }
}
