/** Defines the directions in which a setting can change without allowing more. */

import { implies } from '../condition/implication.ts';
import { canonical } from '../names/canonical.ts';
import { parseDuration } from '../names/duration.ts';
import { NetworkSet } from '../names/network.ts';
import { matchesText } from '../names/text-pattern.ts';
import { parseKeyPattern, parseSpiffeIdPattern, patternCovers } from '../rule/pattern.ts';
import { readSources } from '../rule/read-sources.ts';
import { areWindowsWithin } from '../rule/window-sets.ts';
import type { Window } from '../rule/windows.ts';

/**
 * Compares two different values of a setting, either of which may be absent. Returns the dotted paths within it that
 * may allow more, where '' is the setting itself. A direction is named after the change that is safe.
 */
export type Direction<T> = (old: T | undefined, next: T | undefined) => string[];

/** Has an entry for every field of `T`, including the optional ones. */
export type Table<T> = { readonly [Field in keyof T]-?: Direction<NonNullable<T[Field]>> };

export function safeIf<T>(isSafe: (old: T | undefined, next: T | undefined) => boolean): Direction<T> {
  return (old, next) => (isSafe(old, next) ? [] : ['']);
}

/** For a setting with no known direction: every change counts as widening. */
export const unchanged: Direction<unknown> = safeIf(() => false);

/** An absent value is NaN, which fails every comparison. */
const amount = (value: unknown): number => Number(typeof value === 'string' ? parseDuration(value) : value);
export const lower: Direction<number | string> = safeIf((old, next) => amount(next) <= amount(old));
export const higher = reversed(lower);
export const earlier: Direction<string> = safeIf(
  (old = '', next = '') => Date.parse(next) <= Date.parse(old),
);
export const later = reversed(earlier);
export const turnedOff: Direction<boolean> = safeIf((_old, next) => next !== true);
export const turnedOn = reversed(turnedOff);
export const fewer = narrower<unknown>((wide, narrow) => canonical(wide) === canonical(narrow));
export const more = reversed(fewer);

/** For a list of what is allowed: an old item must cover each new one. An absent list is empty. */
export function narrower<T>(covers: (wide: T, narrow: T) => boolean): Direction<readonly T[]> {
  return safeIf((old = [], next = []) =>
    next.every((narrow) => old.includes(narrow) || old.some((wide) => covers(wide, narrow))),
  );
}

export function reversed<T>(direction: Direction<T>): Direction<T> {
  return (old, next) => direction(next, old);
}

/** For a choice whose default is its strictest value. */
export function backTo(strictest: string): Direction<string> {
  return safeIf((_old, next = strictest) => next === strictest);
}

/** For a restriction, whose absence allows everything. */
export function addedOr<T>(direction: Direction<NoInfer<T>>): Direction<T> {
  return (old, next) => {
    if (old === undefined) return [];
    if (next === undefined) return [''];
    return direction(old, next);
  };
}

/** For a permission, whose absence allows nothing. */
export function removedOr<T>(direction: Direction<NoInfer<T>>): Direction<T> {
  return (old, next) => {
    if (next === undefined) return [];
    if (old === undefined) return [''];
    return direction(old, next);
  };
}

export const fewerWorkloads = narrower<string>((wide, narrow) =>
  patternCovers(parseSpiffeIdPattern(wide), parseSpiffeIdPattern(narrow)),
);
export const fewerKeys = narrower<string>((wide, narrow) =>
  patternCovers(parseKeyPattern(wide), parseKeyPattern(narrow)),
);
/** Only a `*` of the wide glob can match a `*` of the narrow one. */
export const fewerGlobs = narrower(matchesText);
export const fewerNetworks: Direction<readonly string[]> = safeIf((old = [], next = []) =>
  new NetworkSet(old).covers(new NetworkSet(next)),
);
export const openLess: Direction<readonly Window[]> = safeIf((old = [], next = []) =>
  areWindowsWithin(next, old),
);

/** Evidence whose claims a condition reads must meet the rule's `evidence`, so reading less may allow more. */
export const stricterCondition: Direction<string> = safeIf((old = '', next = '') => {
  if (!implies(next, old)) return false;
  const before = readSources([old]);
  const after = readSources([next]);
  return before.named.isSubsetOf(after.named) && (after.mayReadAny || !before.mayReadAny);
});

export const VOTES = { within: lower, wait: addedOr<string>(higher), methods: addedOr<string[]>(fewer) };
