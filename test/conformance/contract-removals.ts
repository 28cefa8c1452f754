/**
 * What this version removes on purpose from the previous release's interface. Empty the list after each release.
 * contract-removals.test.ts checks it.
 */

export interface Removal {
  /** Items of `contract-releases/`, or lines of contract.txt. `*` stands for any text. */
  readonly patterns: readonly string[];
  /** Words that name the removal under "Upgrading" in the changelog. `undefined` only if the manual never showed it. */
  readonly changelog: string | undefined;
}

export const REMOVALS: readonly Removal[] = [];

export function matches(pattern: string, item: string): boolean {
  return new RegExp(`^${pattern.split('*').map(RegExp.escape).join('.*')}$`).test(item);
}

/** Returns the items that no removal covers. */
export function unintended(items: readonly string[], removals = REMOVALS): readonly string[] {
  const patterns = removals.flatMap((removal) => removal.patterns);
  return items.filter((item) => !patterns.some((pattern) => matches(pattern, item)));
}
