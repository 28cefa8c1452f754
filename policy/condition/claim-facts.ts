/** Builds a condition's `claims` and `subject`. Prior actors must not affect access (RFC 8693, section 4.1). */

import type { Attested } from '../names/attested.ts';
import { FactsError, WorkloadFacts } from './facts.ts';

/** Claims grouped by issuer name, so that one issuer cannot assert a claim in another's place. */
export type Claims = ReadonlyMap<string, ReadonlyMap<string, string>>;

/** @throws FactsError if one issuer's evidence disagrees: merging would yield claims that no single JWT asserts */
export function claimsOf(evidence: Attested['evidence']): Claims {
  const byIssuer = new Map<string, ReadonlyMap<string, string>>();
  for (const { kind, issuer, claims } of evidence) {
    const own = new Map(Object.entries(claims));
    if (own.size === 0 && kind !== 'oidc') continue;
    const other = byIssuer.get(issuer) ?? own;
    if (other.size !== own.size || [...own].some(([name, value]) => other.get(name) !== value))
      throw new FactsError(`two pieces of evidence from ${issuer} have different claims`);
    byIssuer.set(issuer, own);
  }
  return byIssuer;
}

/** The `subject` variable. All fields are empty without delegation. */
export class SubjectFacts extends WorkloadFacts {
  readonly claims: Claims;

  constructor(delegation: Attested['onBehalfOf']) {
    super(delegation?.subject ?? '');
    this.claims = claimsOf(delegation === undefined ? [] : [delegation.evidence]);
  }
}

/** Tests a list claim, which is recorded as JSON text. Some providers send a single item without a list. */
export function hasItem(claim: string, item: string): boolean {
  if (!claim.startsWith('[')) return claim === item;
  try {
    return (JSON.parse(claim) as unknown[]).some((one) => typeof one !== 'object' && String(one) === item);
  } catch (_notJson) {
    return claim === item;
  }
}
