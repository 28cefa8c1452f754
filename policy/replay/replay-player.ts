/** Evaluates a sequence of requests with limits and guards enforced in memory, for simulations and test cases. */

import {
  type Allowance,
  type ExplainedDecision,
  type KeyUseQuery,
  type Limit,
  type PolicySet,
  RAW_SIGNING_DENIED,
  RAW_SIGNING_ENDED,
} from '../decision.ts';
import { delegatingSubject } from '../names/identity-facts.ts';
import { describeQuorum } from '../rule/describe-quorum.ts';
import { ReplayGuards, ReplayLimits } from './replay-counters.ts';

export type ReplayedPolicy = Pick<
  PolicySet,
  'hash' | 'decide' | 'explain' | 'contentReaders' | 'usableOperations' | 'takesRawSigning'
>;

export interface ReplayAssumptions {
  /** Treat the request as approved under any quorum. */
  readonly isApproved?: boolean | undefined;
  /** True if the key was created with `--raw-signing`. */
  readonly isRawKey?: boolean | undefined;
  /** True if the key has made a typed signature. */
  readonly isTypedKey?: boolean | undefined;
}

export interface ReplayedDecision {
  /** `pending` means that the request needs approval and `isApproved` was not set. */
  readonly effect: 'allow' | 'deny' | 'pending';
  /** The deciding rule's id, or empty if no rule matched. */
  readonly rule: string;
  /** Why the request is denied or pending. Empty if it was allowed, or denied by the rules alone. */
  readonly why: string;
  readonly quorum: string;
  /** Releases the request's limit and guard reservations. */
  release(): void;
}

const NO_OP = (): void => undefined;

/** Decides requests in order, like a broker that started with empty counters. */
export class PolicyReplayer {
  readonly policy: ReplayedPolicy;
  readonly limits: ReplayLimits = new ReplayLimits();
  readonly guards: ReplayGuards;

  /** @param maxGuardValues the number of `unique` guard values to remember; unlimited by default */
  constructor(policy: ReplayedPolicy, maxGuardValues?: number) {
    this.policy = policy;
    this.guards = new ReplayGuards(maxGuardValues);
  }

  play(query: KeyUseQuery, { isApproved = false, ...key }: ReplayAssumptions = {}): ReplayedDecision {
    const { effect, rule, alternatives, observed = [] } = this.policy.decide(query);
    const whyNotRaw = effect === 'allow' ? this.#rawSigningRefusal(query, key) : undefined;
    if (whyNotRaw !== undefined) return { effect: 'deny', rule, why: whyNotRaw, quorum: '', release: NO_OP };
    if (effect === 'deny' || alternatives === undefined || alternatives.length === 0) {
      return { effect, rule, why: '', quorum: '', release: NO_OP };
    }
    const { decisionInputs } = query;
    const request = {
      spiffeId: query.spiffeId,
      onBehalfOf: delegatingSubject(decisionInputs),
      key: query.key,
      bytes: decisionInputs?.bytes ?? 0,
      now: decisionInputs?.now ?? 0,
      clockDoubtMs: decisionInputs?.clockDoubtMs,
    };
    let refusal: { readonly rule: string; readonly why: string } | undefined;
    for (const allowance of triedRules(alternatives, query, isApproved)) {
      const taken = this.limits.take(allowance.limits, request);
      if (!taken.ok) {
        refusal ??= { rule: allowance.rule, why: describeExhaustedLimit(taken.limit, taken.retryAfterMs) };
        continue;
      }
      const quorum = allowance.quorum === undefined ? '' : describeQuorum(allowance.quorum);
      if (quorum !== '' && !isApproved) {
        // A pending request does not run, so it is not charged.
        taken.release();
        return { effect: 'pending', rule: allowance.rule, why: `needs ${quorum}`, quorum, release: NO_OP };
      }
      const reserved = this.guards.reserve(allowance.guards, query.key);
      if (!reserved.ok) {
        taken.release();
        const why = `the guard \`${reserved.guard.id}\` failed: ${reserved.message}`;
        return { effect: 'deny', rule: allowance.rule, why, quorum: '', release: NO_OP };
      }
      this.limits.observe(observed, allowance.limits, request);
      return {
        effect: 'allow',
        rule: allowance.rule,
        why: '',
        quorum,
        release: () => {
          taken.release();
          reserved.release();
        },
      };
    }
    return { effect: 'deny', ...(refusal ?? { rule, why: '' }), quorum: '', release: NO_OP };
  }

  /** Like the broker, refuses raw signing with a typed key, since raw bytes could encode any content. */
  #rawSigningRefusal({ operation, key }: KeyUseQuery, known: ReplayAssumptions): string | undefined {
    if (operation !== 'sign' || known.isRawKey) return undefined;
    if (known.isTypedKey) return RAW_SIGNING_ENDED;
    return this.policy.takesRawSigning(key) ? undefined : RAW_SIGNING_DENIED;
  }
}

/** Like the broker, asks for no ordinary approval if an emergency rule can serve the request. */
function triedRules(
  alternatives: readonly Allowance[],
  { decisionInputs }: KeyUseQuery,
  isApproved: boolean,
): readonly Allowance[] {
  if (isApproved || decisionInputs?.isEmergency !== true) return alternatives;
  if (!alternatives.some(({ isBreakGlass, quorum }) => isBreakGlass || quorum?.emergency)) {
    return alternatives;
  }
  return alternatives.filter(({ quorum }) => quorum?.emergency !== false);
}

function describeExhaustedLimit(limit: Limit, retryAfterMs: number | undefined): string {
  const again = retryAfterMs === undefined ? 'permanently' : `for another ${Math.ceil(retryAfterMs)} ms`;
  return `the limit \`${limit.name ?? limit.id}\` of ${limit.max} ${limit.unit} is exhausted ${again}`;
}

/** Explains a denial by naming the deny rule that matched, or the failed terms of the closest allow rule. */
export function explainDenial(explained: ExplainedDecision): string {
  const denying = explained.considered.find(({ effect, matched }) => effect === 'deny' && matched);
  if (denying !== undefined) return [`denied by the rule ${denying.rule}`, ...denying.missing].join(': ');
  if (explained.missing !== undefined) return `no rule allows it; ${explained.missing.join('; ')}`;
  const [nearest] = explained.considered
    .filter(({ effect, matched, forSubject }) => effect === 'allow' && !matched && forSubject !== true)
    .toSorted((a, b) => a.missing.length - b.missing.length);
  return nearest === undefined
    ? 'no rule allows it'
    : `no rule allows it; nearest is ${nearest.rule}: ${nearest.missing.join('; ')}`;
}
