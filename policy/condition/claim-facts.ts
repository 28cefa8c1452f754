/** `claims` and `subject` of a condition. Prior actors are in neither: they never make a rule hold (RFC 8693, 4.1). */

import type { Attested } from '../names/attested.ts';
import { FactsError, WorkloadFacts } from './facts.ts';

/** By the name of their issuer, so that no issuer can say what another one is trusted to say. */
export type Claims = ReadonlyMap<string, ReadonlyMap<string, string>>;

/** @throws FactsError when two pieces of one issuer differ: a caller must not put together what no one token says */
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

/** All of it is empty where the caller acts for itself. */
export class SubjectFacts extends WorkloadFacts {
  readonly claims: Claims;

  constructor(delegation: Attested['onBehalfOf']) {
    super(delegation?.subject ?? '');
    this.claims = claimsOf(delegation === undefined ? [] : [delegation.evidence]);
  }
}
