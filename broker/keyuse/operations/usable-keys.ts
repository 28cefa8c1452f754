/** Finds the keys that a caller may use, starting from its own rules and not from the whole catalog. */

import type { PolicySet } from '../../../policy/decision.ts';
import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import { type Operation, PURPOSE_OF } from '../../../policy/operations.ts';
import { literalPrefix, matchesPattern } from '../../../policy/rule/pattern.ts';
import type { Caller } from '../../identity/caller.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import { allowedOperations } from '../key-checks.ts';
import type { OperationParts } from '../steps/operation.ts';
import type { Intent } from '../use.ts';

const MAX_NAMES = 100;
/** How many keys or versions a long listing prepares in one turn of the event loop. */
export const ITEMS_PER_TURN = 32;

/** Describes a request about keys for which rules have no operation of its own. */
export function lookupIntent(recordedAs: string, key = '', version = 0): Intent {
  return {
    operation: 'verify',
    recordedAs,
    request: { key, version, algorithm: '' },
    content: 'none',
    bytes: 0,
  };
}

/** True if the caller's rules allow nothing from its address. It may be a copy, so it must not affect a rotation. */
export function isOutsideNetworks({ policy, clock }: OperationParts, { identity, peer }: Caller): boolean {
  return !policy().worksFrom(identity.spiffeId.id, hostOfPeer(peer), clock.now());
}

export function namesProblem(named: readonly string[]): string | undefined {
  return named.length > MAX_NAMES ? `at most ${MAX_NAMES} keys can be named` : undefined;
}

/** Returns `named`, or else the keys that the caller's allow rules match, sorted. Check each with `operationsOn`. */
export function candidateNames(
  policy: PolicySet,
  catalog: KeyCatalog,
  { identity }: Caller,
  named: readonly string[],
): readonly string[] {
  if (named.length > 0) return [...new Set(named)].sort();
  const matching = policy
    .keyPatterns(identity.spiffeId.id)
    .flatMap((pattern) =>
      catalog.namesWithin(literalPrefix(pattern)).filter((name) => matchesPattern(pattern, name.split('/'))),
    );
  return [...new Set(matching)].sort();
}

/** Empty if the key is hidden from the caller. A forbidden key is not looked up, so timing does not reveal it either. */
export function operationsOn(
  policy: PolicySet,
  catalog: KeyCatalog,
  caller: Caller,
  name: string,
): readonly Operation[] {
  if (isReservedKeyName(name)) return [];
  const allowed = allowedOperations(policy, caller, name);
  if (allowed.length === 0) return [];
  const [first] = catalog.versions(name);
  if (first === undefined) return [];
  return allowed.filter((operation) => PURPOSE_OF[operation] === first.purpose);
}
