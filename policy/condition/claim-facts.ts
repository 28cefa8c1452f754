/** Builds a condition's `claims` and `subject`. Prior actors must not affect access (RFC 8693, section 4.1). */

import type { Attested } from '../names/attested.ts';
import { isPartialList, mayOmit } from '../names/partial-list.ts';
import { FactsError, WorkloadFacts } from './facts.ts';
import type { Path } from './whole-reads.ts';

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

/** Returns the paths under which conditions see partial lists. */
export function partialLists({ evidence, onBehalfOf }: Attested): Path[] {
  const paths = (root: Path, { issuer, claims }: Attested['evidence'][number]): Path[] =>
    Object.entries(claims)
      .filter(([, value]) => isPartialList(value))
      .map(([name]) => [...root, issuer, name]);
  const own = evidence.flatMap((one) => paths(['claims'], one));
  return onBehalfOf === undefined ? own : [...own, ...paths(['subject', 'claims'], onBehalfOf.evidence)];
}

/** Tests a list claim, which is recorded as JSON text. @throws FactsError if the answer is unknown */
export function hasItem(claim: string, item: string): boolean {
  if (hasRecordedItem(claim, item)) return true;
  if (mayOmit(claim, item)) {
    throw new FactsError(`add ${JSON.stringify(item)} to the issuer's \`record_items\`: it was not recorded`);
  }
  return false;
}

/** Some providers send a single item without a list. */
function hasRecordedItem(claim: string, item: string): boolean {
  if (!claim.startsWith('[')) return claim === item;
  try {
    return (JSON.parse(claim) as unknown[]).some((one) => typeof one !== 'object' && String(one) === item);
  } catch (_notJson) {
    return claim === item;
  }
}
