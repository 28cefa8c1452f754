/**
 * Finds the quorums that a policy change weakens. Without `governance`, such a change needs their votes.
 *
 * Each step is judged alone, so a step that needs no votes must leave every quorum, with all of its keys, to guard the
 * next one. That is why a quorum's rule cannot drop a key freely, although that allows nobody more.
 */

import { quorumsOf } from '../decide/rule-quorum.ts';
import type { PolicyText } from '../load/policy-text.ts';
import { GOVERNANCE_RULE, type Quorum } from '../quorum.ts';
import { describeBranches } from '../rule/describe-quorum.ts';
import { branchesOf } from '../rule/seats.ts';
import { comparedRules } from './compared-rules.ts';
import { MAX_STEPS } from './diff-access.ts';
import { partChanges } from './diff-parts.ts';
import { looserRules } from './looser-rules.ts';
import { newKeyUses } from './new-key-uses.ts';
import { withoutPastFreezes } from './past-freezes.ts';
import type { PolicyChange, Weakening } from './policy-change.ts';
import { BudgetExhausted, SearchBudget } from './search-budget.ts';
import { weakerLifecycle } from './weaker-lifecycle.ts';

/** Plain data that can cross threads. */
export interface WeakenedQuorum {
  /** The id of a rule or a `lifecycle` rule of the active policy. */
  readonly rule: string;
  readonly quorum: Quorum;
  /** Each completes "the change weakens this quorum, because …". They may name the platform's rules and workloads. */
  readonly reasons: readonly string[];
}

const MAX_REASONS = 5;
const NOT_COMPARED = 'the policies could not be compared in full';
const ADDS_GOVERNANCE = '`governance` is added, whose approvers can then change this quorum';

/**
 * Lists the quorums of `active` that `next` weakens, in file order, `lifecycle` first.
 * @throws RangeError if `active` is invalid, because its quorums are then unknown: use `everyQuorum`
 * @param now if given, removing a change freeze that ended before this time weakens nothing
 * @param maxSteps replaces the bound on the search, beyond which every quorum counts as weakened
 */
export function weakenedQuorums(
  active: PolicyText,
  next: PolicyText,
  now?: number,
  maxSteps: number = MAX_STEPS,
): WeakenedQuorum[] {
  if (active.loaded.issues.length > 0) throw new RangeError('the quorums of an invalid policy are unknown');
  const quorums = quorumsOf(active.loaded).filter(({ rule }) => rule !== GOVERNANCE_RULE);
  if (quorums.length === 0) return [];
  if (next.loaded.issues.length > 0) return everyQuorum(quorums);
  if (next.loaded.governance && !active.loaded.governance) return everyQuorum(quorums, ADDS_GOVERNANCE);
  try {
    const found = Map.groupBy(weakenings(changeOf(active, next, now, maxSteps)), ({ rule }) => rule);
    return quorums.flatMap((one) => {
      const own = found.get(one.rule);
      return own === undefined ? [] : { ...one, reasons: firstReasons(own) };
    });
  } catch (error) {
    if (error instanceof BudgetExhausted) return everyQuorum(quorums);
    throw error;
  }
}

/** Counts every quorum as weakened, as for a change that cannot be compared with the active policy. */
export function everyQuorum(
  quorums: readonly Omit<WeakenedQuorum, 'reasons'>[],
  reason: string = NOT_COMPARED,
): WeakenedQuorum[] {
  return quorums.map(({ rule, quorum }) => ({ rule, quorum, reasons: [reason] }));
}

/** Says whose votes the change needs, with one line for each quorum. */
export function weakenedLines(weakened: readonly WeakenedQuorum[]): string[] {
  return weakened.map(({ rule, quorum, reasons }) => {
    const votes = describeBranches(branchesOf(quorum));
    return `weakens the quorum of ${rule}, and so needs ${votes}: ${reasons.join('; ')}`;
  });
}

function changeOf(
  before: PolicyText,
  after: PolicyText,
  now: number | undefined,
  maxSteps: number,
): PolicyChange {
  const parts = partChanges(before.document, after.document);
  const all = comparedRules({ before, after }, parts);
  const rules = now === undefined ? all : withoutPastFreezes(all, now);
  return { before, after, parts, rules, budget: new SearchBudget(maxSteps) };
}

function* weakenings(change: PolicyChange): Generator<Weakening> {
  yield* weakerLifecycle(change);
  const looser = [...looserRules(change)];
  yield* looser;
  yield* newKeyUses(change, new Set(looser.map(({ rule }) => rule)));
}

function firstReasons(found: readonly Weakening[]): string[] {
  const reasons = [...new Set(found.map(({ reason }) => reason))];
  if (reasons.length <= MAX_REASONS + 1) return reasons;
  return [...reasons.slice(0, MAX_REASONS), `${reasons.length - MAX_REASONS} more reasons`];
}
