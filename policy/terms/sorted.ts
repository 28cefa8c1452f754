/** Sorts the sets in an approval's authority, so that their order in the file does not matter. */

import { canonical } from '../names/canonical.ts';
import type { Quorum } from '../quorum.ts';
import type { Pattern } from '../rule/pattern.ts';
import { sortedBranches, sortedSeats } from '../rule/seats.ts';

export function sortedTexts(patterns: readonly Pattern[]): string[] {
  return [...new Set(patterns.map(({ text }) => text))].sort();
}

export function sortedValues(values: readonly unknown[]): unknown[] {
  return values.map(json).sort((a, b) => (canonical(a) < canonical(b) ? -1 : 1));
}

export function sortedQuorum(quorum: Quorum): Quorum {
  const { groups, all, any, methods } = quorum;
  return {
    ...quorum,
    groups: groups.toSorted(),
    ...(all && { all: sortedSeats(all) }),
    ...(any && { any: sortedBranches(any) }),
    methods: methods.toSorted(),
  };
}

/** Converts plain data to JSON values, dropping undefined fields. */
export function json(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value));
}
