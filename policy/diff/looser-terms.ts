/** Puts into words the ways in which a quorum or its rule became looser. */

import { widenings } from './direction.ts';
import { APPROVER, type RuleTerms } from './directions.ts';

const VOTER_TERM = 'quorum.of.';

/** @param terms the dotted paths that may allow more in `next` */
export function looserTermReasons(old: RuleTerms, next: RuleTerms, terms: readonly string[]): string[] {
  if (next.quorum === undefined) return ['the quorum is removed'];
  const others = terms.filter((term) => !term.startsWith(VOTER_TERM));
  return [...voterReasons(old, next), ...others.map((term) => `the change to \`${term}\` may allow more`)];
}

/** A new voter counts even in a seat of their own, which is no gain in the diff: they can block every request. */
function voterReasons(old: RuleTerms, next: RuleTerms): string[] {
  const voters = new Map(Object.entries(old.quorum?.of ?? {}));
  return Object.entries(next.quorum?.of ?? {}).flatMap(([id, voter]) => {
    if (!voters.has(id)) return `${id} becomes a voter`;
    return widenings(APPROVER, voters.get(id), voter).map((field) =>
      field === 'keys' ? `the voter ${id} gets a new key` : `the identities of the voter ${id} change`,
    );
  });
}
