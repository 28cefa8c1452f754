/** Derives from a requester's verified claims what approvers see, what `bind` signs, and whose run it is. */

import { isPartialList } from '../../../policy/names/partial-list.ts';
import type { Approver, Quorum } from '../../../policy/quorum.ts';
import { isHardware } from '../../base/hardware-kinds.ts';
import { isRecord } from '../../base/unknown.ts';
import type { ClaimSet } from '../../state/tables/approval-rows.ts';

export type ClaimValues = Readonly<Record<string, string>>;

export type { ClaimSet };

/** Names the issuers among claim values. A claim's name has no spaces, so the two cannot collide. */
const ISSUERS = 'issued by';

/** Reads an `Attested`, also from an audit entry. Skips signed statements, whose claims differ by file. */
export function claimSetsOf(attested: unknown): ClaimSet[] {
  const { evidence, onBehalfOf } = Object(attested);
  const read = (piece: unknown, role?: { isSubject: true }): ClaimSet[] => {
    const { kind, issuer, claims } = Object(piece);
    if (kind !== 'oidc' && !isHardware(kind)) return [];
    return [{ issuer, claims: isRecord(claims) ? (claims as ClaimValues) : {}, ...role }];
  };
  return [
    ...[evidence].flat().flatMap((piece) => read(piece)),
    ...read(onBehalfOf?.evidence, { isSubject: true }),
  ];
}

function flatten(sets: readonly ClaimSet[]) {
  return sets.flatMap(({ claims, ...from }) =>
    Object.entries(claims).map(([name, value]) => ({
      ...from,
      name,
      value,
      qualified: `${from.issuer}:${name}`,
    })),
  );
}

const distinct = (values: readonly string[]): string[] => [...new Set(values)];

/** Names a claim `ISSUER:CLAIM` if it is the subject's, or if several issuers have it. Lists conflicting values. */
export function claimsForApprovers(sets: readonly ClaimSet[]): ClaimValues {
  const all = flatten(sets);
  if (all.length === 0) return {};
  const byName = Map.groupBy(all, ({ issuer, name, qualified, isSubject }) =>
    isSubject || all.some((other) => other.name === name && other.issuer !== issuer) ? qualified : name,
  );
  return Object.fromEntries([
    [ISSUERS, distinct(all.map(({ issuer }) => issuer)).join(', ')],
    ...[...byName].map(([name, same]) => [name, distinct(same.map(({ value }) => value)).join(', ')]),
  ]);
}

/** Returns the `bound` member. It names the issuers, so that another issuer's equal claims do not match. */
export function bindClaims(
  names: readonly string[],
  sets: readonly ClaimSet[],
): { readonly bound?: ClaimValues; readonly problem?: string } {
  const all = flatten(sets);
  const values: [string, string][] = [];
  const issuers: string[] = [];
  for (const name of names.toSorted()) {
    const [first, ...others] = all.filter((one) => one.name === name || one.qualified === name);
    const rule = `the rule binds approvals to the claim \`${name}\``;
    if (!first?.value) return { problem: `${rule}, which the caller's evidence lacks` };
    if (others.some(({ issuer, value }) => issuer !== first.issuer || value !== first.value))
      return {
        problem: `${rule}, which the caller's evidence has more than once: send one token, or bind ISSUER:CLAIM`,
      };
    values.push([name, first.value]);
    issuers.push(first.issuer);
  }
  const unique = distinct(issuers);
  const from = unique.length === 1 ? unique : issuers;
  return { bound: { ...Object.fromEntries(values), [ISSUERS]: from.join(', ') } };
}

/** Returns the `bind` list that produced `bound`. */
export function boundNames(bound: ClaimValues = {}): string[] {
  return Object.keys(bound)
    .filter((name) => name !== ISSUERS)
    .sort();
}

/**
 * Returns why the run counts as the approver's own, if it does. Fails closed if a token lacks the linked claim, or if
 * the link's or the token's issuer is no longer configured: it may have been renamed.
 */
export function checkOwnRun(
  { alsoActsAs = [] }: Approver,
  sets: readonly ClaimSet[] = [],
  hasIssuer: (name: string) => boolean = () => true,
): string | undefined {
  for (const { issuer, claim, value } of alsoActsAs) {
    const unknown = sets.flatMap((set) => [issuer, set.issuer]).find((name) => !hasIssuer(name));
    if (unknown !== undefined)
      return `may have started this run: \`alsoActsAs\` cannot be checked, because lastmile.yaml has no issuer \`${unknown}\``;
    for (const { claims } of sets.filter((set) => set.issuer === issuer)) {
      const actual = claims[claim];
      if (typeof actual !== 'string' || actual === '')
        return `may have started this run: its token from ${issuer} lacks the claim \`${claim}\``;
      if (isPartialList(actual)) {
        return `may have started this run: only a part of the claim \`${claim}\` from ${issuer} was recorded`;
      }
      // Logins and email addresses are case-insensitive.
      if (actual.toLowerCase() === value.toLowerCase())
        return `started this run or one of its jobs (\`${claim}\` ${value} at ${issuer}), and cannot approve it`;
    }
  }
  return undefined;
}

/** True if `retry` has the bound values of `first`, and excludes no approver whose vote `first` may have used. */
export function isSameRun(
  { bind = [] }: Quorum,
  approvers: Iterable<Approver>,
  first: readonly ClaimSet[],
  retry: readonly ClaimSet[],
): boolean {
  if (JSON.stringify(bindClaims(bind, first)) !== JSON.stringify(bindClaims(bind, retry))) return false;
  for (const approver of approvers) {
    if (checkOwnRun(approver, retry) === undefined) continue;
    const wasEligible = checkOwnRun(approver, first) === undefined;
    if (wasEligible) return false;
  }
  return true;
}
