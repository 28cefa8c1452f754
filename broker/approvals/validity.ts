/**
 * Whether an approval is still one: what the clock and the policy in force say of it, whoever has voted. Fails closed; a
 * clock in doubt shortens, and never lengthens. Owns nothing but what it remembers of each policy.
 */

import type { ApprovalPolicy } from '../../policy/quorum.ts';
import { Failure } from '../common/errors/failure.ts';
import type { ApprovalRow } from '../state/tables/approval-rows.ts';
import type { Ending, OpenApproval, Others } from './open-approvals.ts';
import { CHANGED, IS_OVER } from './refusals.ts';
import type { Act, Requesting } from './request/act.ts';
import { isWithin } from './request/coverage.ts';
import type { Petition } from './request/petition.ts';
import { type ActTerms, authorityDigest, termsOf } from './request/terms.ts';

export interface ValidityOptions {
  readonly policy: () => ApprovalPolicy & { readonly maxClockDoubtMs: number };
  /** Milliseconds of the Unix epoch, and how far that may be wrong. */
  readonly clock: { now(): number; doubtMs(): number };
  /** Undefined: this broker is alone. */
  readonly others?: Others | undefined;
}

export const OVER: Ending = { state: 'expired', reason: IS_OVER };
export const VOID: Ending = { state: 'expired', reason: CHANGED };
/** Meanings of rules that are remembered of one policy. */
const MAX_REMEMBERED = 10_000;

export class Validity {
  readonly #options: ValidityOptions;
  readonly #authorities = new WeakMap<object, Map<string, string>>();

  constructor(options: ValidityOptions) {
    this.#options = options;
  }

  /** @throws Failure BUSY while nobody knows the time well enough */
  now(): number {
    const { clock } = this.#options;
    if (clock.doubtMs() > this.#options.policy().maxClockDoubtMs)
      throw new Failure('BUSY', 'the clock is in doubt, so that nobody can say what has expired');
    return clock.now();
  }

  /** Perhaps expired, or certainly not yet begun. */
  isOver({ act }: { readonly act: Pick<Act, 'origin' | 'notBefore' | 'notAfter'> }): boolean {
    const doubtMs = this.doubtMs(act);
    return !isWithin(act, this.#options.clock.now(), doubtMs);
  }

  /** How far the clock may be wrong for this act: one that is behind the broker that made it neither ends nor lengthens it. */
  doubtMs(act: Pick<Act, 'origin' | 'notBefore'>): number {
    return this.#options.clock.doubtMs() + (this.#options.others?.lagMs(act) ?? 0);
  }

  /** Over by any clock that this one can be: then it is closed, and not only refused. */
  isCertainlyOver({ row }: { readonly row: Pick<ApprovalRow, 'notAfter'> }): boolean {
    return this.#options.clock.now() - this.#options.clock.doubtMs() >= row.notAfter;
  }

  /** What gives its rule a meaning is no longer what it was when it was asked for. */
  isVoid(open: Pick<OpenApproval, 'act' | 'row' | 'isOfOtherPolicy'>): boolean {
    return !open.isOfOtherPolicy && !this.fits(open);
  }

  /** Its rule means here and now what it meant when it was asked for. */
  fits({ act, row }: Pick<OpenApproval, 'act' | 'row'>): boolean {
    try {
      return this.authority(act.rule, act, act.key, row.catalogEntry) === act.authority;
    } catch (error) {
      if (error instanceof Failure) return false;
      throw error;
    }
  }

  /** How it has ended, or has to end now. */
  due(open: OpenApproval): Ending | undefined {
    return open.ending ?? (this.isOver(open) ? OVER : this.isVoid(open) ? VOID : undefined);
  }

  /** What is asked for, under its rule as it is now. @throws Failure REQUEST_INVALID, POLICY_DENIED */
  terms(petition: Petition): ActTerms {
    return termsOf(petition, (...of) => this.authority(...of));
  }

  /** @throws Failure POLICY_DENIED when the policy in force knows no such rule */
  authority(rule: string, { requester, onBehalfOf }: Requesting, key: string, catalogEntry: string): string {
    const policy = this.#options.policy();
    let known = this.#authorities.get(policy);
    if (known === undefined || known.size > MAX_REMEMBERED) {
      known = new Map();
      this.#authorities.set(policy, known);
    }
    const name = JSON.stringify([rule, requester, onBehalfOf?.subject, key, catalogEntry]);
    let authority = known.get(name);
    if (authority === undefined) {
      const meaning = policy.authorityOf(rule, requester, key);
      if (meaning === '') throw new Failure('POLICY_DENIED', 'the policy does not allow this');
      // The deny rules that reach the subject are part of what people agree to.
      const ofSubject = onBehalfOf === undefined ? '' : policy.authorityOf(rule, onBehalfOf.subject, key);
      authority = authorityDigest(meaning + ofSubject, catalogEntry);
      known.set(name, authority);
    }
    return authority;
  }
}
