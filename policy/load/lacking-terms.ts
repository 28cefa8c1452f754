/** Decides which terms of a strict rule a request escapes if another rule serves it. */

import type { Branch, Quorum } from '../quorum.ts';
import { assignSeats, branchesOf, seatCount } from '../rule/seats.ts';
import { areWindowsWithin } from '../rule/window-sets.ts';
import type { DynamicParts } from '../terms/term.ts';
import type { LoadedRule } from './load-rule.ts';

export type StrictTerm = 'quorum' | 'limits' | 'guards' | 'windows';

/** For each term, true if a use under `other` meets it too. */
const IS_KEPT: Record<StrictTerm, (strict: DynamicParts, other: DynamicParts | undefined) => boolean> = {
  quorum({ quorum }, other) {
    if (quorum === undefined) return true;
    return other?.quorum !== undefined && isAsStrong(other.quorum, quorum);
  },
  // The id names the counter or the history. Equal numbers under another id add up.
  limits: ({ limits }, other) => limits.every(({ id }) => other?.limits.some((one) => one.id === id)),
  guards: ({ guards }, other) => guards.every(({ id }) => other?.guards.some((one) => one.id === id)),
  windows({ schedule: { windows } }, other) {
    const own = other?.schedule.windows ?? [];
    if (windows.length === 0 || own === windows) return true;
    return own.length > 0 && areWindowsWithin(own, windows);
  },
};
const TERMS = Object.keys(IS_KEPT) as StrictTerm[];

/** Returns the terms of `strict` that `other` lacks. None if `strict` declares it as an alternative. */
export function lackingTerms(strict: LoadedRule, other: LoadedRule): StrictTerm[] {
  const { alternatives } = strict;
  return alternatives !== undefined && setOf(alternatives).has(other.id) ? [] : escapedTerms(strict, other);
}

/** Like `lackingTerms`, whether or not `other` is declared. */
export function escapedTerms({ dynamic }: LoadedRule, other: LoadedRule): StrictTerm[] {
  if (dynamic === undefined) return [];
  return TERMS.filter((term) => !IS_KEPT[term](dynamic, other.dynamic));
}

/** Is equal for two rules only if neither lacks a term of the other. */
export function strictTermsText({ dynamic }: LoadedRule): string {
  if (dynamic === undefined) return '';
  const { quorum, limits, guards, schedule } = dynamic;
  return JSON.stringify([quorum, [...limits, ...guards].map(({ id }) => id).sort(), schedule.windows]);
}

const SETS = new WeakMap<readonly string[], ReadonlySet<string>>();

function setOf(ids: readonly string[]): ReadonlySet<string> {
  return SETS.getOrInsertComputed(ids, () => new Set(ids));
}

/** True only if every approval that meets `own` would also meet `wanted`. */
function isAsStrong(own: Quorum, wanted: Quorum): boolean {
  const { waitMs = 0, withinMs, uses, methods, blind, withoutPresence, covers, bind = [], ...rest } = own;
  // Emergency rules are not compared.
  const {
    approvals: _approvals,
    groups: _groups,
    all: _all,
    any: _any,
    each: _each,
    emergency: _flag,
    ...unhandled
  } = rest;
  unhandled satisfies Record<string, never>;
  if (waitMs < (wanted.waitMs ?? 0) || withinMs > wanted.withinMs || uses > wanted.uses) return false;
  if (!methods.every((method) => wanted.methods.includes(method))) return false;
  if (blind && !wanted.blind) return false;
  if (withoutPresence && !wanted.withoutPresence) return false;
  if (covers !== 'act' && covers !== wanted.covers) return false;
  if (wanted.bind?.some((claim) => !bind.includes(claim))) return false;
  return branchesOf(own).every((branch) => branchesOf(wanted).some((other) => fillsSeats(branch, other)));
}

/** Compares the names of groups, so that a change of their members cannot make a policy invalid. */
function fillsSeats(own: Branch, wanted: Branch): boolean {
  const seats = own.flatMap(({ approvals, groups }) => Array.from({ length: approvals }, () => ({ groups })));
  const seated = assignSeats(wanted, seats, (seat, part) =>
    seat.groups.every((one) => part.groups.includes(one)),
  );
  return seated.size === seatCount(wanted);
}
