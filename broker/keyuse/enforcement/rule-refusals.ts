/** Collects why each matching rule could not serve a request, and chooses the error for the caller. */

import type { Decision, Limit } from '../../../policy/decision.ts';
import { denied, Failure } from '../../common/errors/failure.ts';
import type { ChargedPeriod } from './rate-limits/period-selector.ts';

/** A limit has no capacity. */
export interface Exhaustion {
  readonly kind: 'exhausted';
  /** Undefined if waiting cannot help. */
  readonly retryAfterMs?: number | undefined;
  readonly limit: Limit;
  readonly period?: ChargedPeriod | undefined;
}

export type RuleRefusal =
  | Exhaustion
  /** The rule's approval is pending or was refused. */
  | { readonly kind: 'not-approved'; readonly failure: Failure }
  /** The rule has no approval, and may not open one for this request. */
  | { readonly kind: 'may-not-ask' };

export class RuleRefusals {
  /** The limit that recovers first, or the first one if none ever will. */
  soonest: Exhaustion | undefined;
  /** The rule whose approval the request lacks, if any. */
  approvalRule: string | undefined;
  /** By limit id, because rules can share a named limit. */
  readonly #exhaustions = new Map<string, Exhaustion>();
  /** The first APPROVAL_REQUIRED, or else the last refusal of an approval. */
  #approval: Failure | undefined;
  #hasSkippedRule = false;

  add(rule: string, refusal: RuleRefusal): void {
    switch (refusal.kind) {
      case 'exhausted':
        this.#exhaustions.set(refusal.limit.id, refusal);
        if (this.soonest === undefined || waitOf(refusal) < waitOf(this.soonest)) this.soonest = refusal;
        return;
      case 'not-approved':
        if (this.#approval?.reason === 'APPROVAL_REQUIRED') return;
        this.#approval = refusal.failure;
        this.approvalRule = rule;
        return;
      case 'may-not-ask':
        this.#hasSkippedRule = true;
        return;
    }
  }

  /** Returns the exhausted limits that the caller's error does not name. */
  exhaustionsBeside({ reason }: Failure): Exhaustion[] {
    const named = reason === 'RATE_LIMITED' ? this.soonest?.limit.id : undefined;
    return [...this.#exhaustions.values()].filter(({ limit }) => limit.id !== named);
  }

  /** True if a rule has opened an approval request. One that denied the request, as for a missing bound claim, has not. */
  get hasAskedApprovers(): boolean {
    if (this.#approval === undefined) return false;
    return this.#approval.reason !== 'POLICY_DENIED' || 'signed_under' in this.#approval.metadata;
  }

  /** Returns the error if an approval or an emergency rule's term is what the request lacks. Undefined means that it lacks capacity. */
  approvalFailure(decision: Decision, isEmergency: boolean): Failure | undefined {
    if (this.#approval !== undefined) return this.#approval;
    // An emergency rule without a quorum can lack only capacity.
    if (decision.alternatives?.some(({ isBreakGlass }) => isBreakGlass)) return undefined;
    if (decision.emergencyDenial !== undefined) return denied(decision.emergencyDenial);
    if (!this.#hasSkippedRule || this.soonest?.retryAfterMs !== undefined) return undefined;
    // Only rules with the other emergency flag remain, so report that instead of an exhausted limit.
    return new Failure(
      'APPROVAL_REQUIRED',
      isEmergency
        ? 'no rule allows emergency access for this request: retry without it'
        : 'approval is required, and only an emergency rule applies: request emergency access',
    );
  }
}

function waitOf({ retryAfterMs }: Exhaustion): number {
  return retryAfterMs ?? Number.POSITIVE_INFINITY;
}
