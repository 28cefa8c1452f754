/**
 * Serializes the `authority` that an approval is bound to: everything that can change which requests the rule allows,
 * but no file names, descriptions, list order or unrelated rules. Approvers sign its digest, so it must stay stable.
 *
 * Excluded fields are destructured by name, so a new field fails to compile until it is handled here.
 * `test/property/policy/authority-parts.test.ts` checks the selection.
 */

import type { LoadedPolicy } from '../load/load.ts';
import type { LoadedLifecycleRule } from '../load/load-quorum.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { canonical } from '../names/canonical.ts';
import { isKeyName } from '../names/key-name.ts';
import { ALL_OPERATIONS, TYPED_OPERATIONS } from '../operations.ts';
import { GOVERNANCE_RULE } from '../quorum.ts';
import { matchesPattern, type Pattern, spiffeIdSegments } from '../rule/pattern.ts';
import { spiffeIdOrUndefined } from '../rule/scope.ts';
import { sortedBranches, sortedSeats } from '../rule/seats.ts';
import { isIdOf, isProfileFor } from '../tenant.ts';
import { readsClock, termsAuthority } from '../terms/rule-terms.ts';
import { json, sortedQuorum, sortedTexts } from '../terms/sorted.ts';

/** Returns canonical JSON (sorted keys and sets, durations in milliseconds), or '' for an unknown rule. */
export function authorityOf(policy: LoadedPolicy, rule: string, spiffeId: string, key: string): string {
  const authority = authorityJson(policy, rule, spiffeId, key);
  return authority === undefined ? '' : canonical(json(authority));
}

function authorityJson(
  policy: LoadedPolicy,
  rule: string,
  spiffeId: string,
  key: string,
): object | undefined {
  const { rules, governance, certificateProfiles, maxClockDoubtMs, groups: members, ...others } = policy;
  // Approvers' keys and IDs are checked at each vote count. Roles, weights and publication do not affect key use.
  const { lifecycle: lifecycleRules, approvers: _votes, roles: _methods, weights: _shares, ...more } = others;
  // Tenants' rules are already in `rules`, and ownership does not affect decisions.
  const { keys: _published, tenants, ruleOwners: _owners, ruleDescriptions: _prose, ...about } = more;
  const {
    issues: _issues,
    warnings: _warnings,
    omittedWarnings: _omitted,
    tolerated: _tolerated,
    ...shared
  } = about;
  // A rule holds the definitions of the named limits that it lists.
  // Each use is decided anew, so an approval does not depend on which overlaps last.
  const { limitUsers, namedLimits: _definitions, lasting: _overlaps, ...unhandled } = shared;
  unhandled satisfies Record<string, never>;
  const groups = (names: readonly string[]): object =>
    Object.fromEntries(names.map((name) => [name, (members.get(name) ?? []).toSorted()]));
  if (rule === GOVERNANCE_RULE) {
    if (governance === undefined) return undefined;
    const { approvals, all, any, waitMs, withinMs, methods } = governance;
    return {
      governance: {
        approvals,
        all: all && sortedSeats(all),
        any: any && sortedBranches(any),
        waitMs,
        withinMs,
        methods: methods.toSorted(),
      },
      groups: groups(governance.groups),
    };
  }
  const lifecycle = lifecycleRules.find(({ id }) => id === rule);
  if (lifecycle !== undefined)
    return { lifecycle: lifecycleJson(lifecycle), groups: groups(lifecycle.quorum.groups) };
  const deciding = rules.find(({ id }) => id === rule);
  if (deciding === undefined) return undefined;
  // A tenant's rules apply only to its keys, so never to a request without a key, such as `random`.
  const isForeign = ({ id }: LoadedRule): boolean =>
    !isKeyName(key) && tenants.some((tenant) => isIdOf(tenant, id));
  const denies = rules
    .filter((one) => one.effect === 'deny' && mayApply(one, spiffeId, key) && !isForeign(one))
    .toSorted((a, b) => (a.id < b.id ? -1 : 1));
  const usesClock = [deciding, ...denies].some(({ dynamic }) => readsClock(dynamic));
  return {
    rule: ruleJson(deciding),
    groups: groups(deciding.dynamic?.quorum?.groups ?? []),
    denies: denies.map(ruleJson),
    profiles: profilesOf(
      certificateProfiles.filter((profile) => isProfileFor(profile, key)),
      deciding,
    ),
    ...sharersOf(deciding, limitUsers),
    ...(usesClock ? { maxClockDoubtMs } : {}),
    ...(deciding.operations.includes('sign') && isTypedKey(rules, key) ? { isTypedKey: true } : {}),
  };
}

/** The other rules of a named limit determine how much of it is left for this one. */
function sharersOf({ dynamic }: LoadedRule, users: LoadedPolicy['limitUsers']): object {
  const names = dynamic?.limits.flatMap(({ name }) => name ?? []) ?? [];
  if (names.length === 0) return {};
  return { limitUsers: Object.fromEntries(names.map((name) => [name, users.get(name)])) };
}

/** True if a typed signing allow rule names the key, which disables raw signing. See `takesRawSigning`. */
function isTypedKey(rules: readonly LoadedRule[], key: string): boolean {
  return rules.some(
    (one) =>
      one.effect === 'allow' &&
      TYPED_OPERATIONS.some((typed) => one.operations.includes(typed)) &&
      isKeyName(key) &&
      matchesAny(one.keys, key.split('/')),
  );
}

/** A malformed name counts as a match, so that no relevant rule is missed. */
function mayApply(rule: LoadedRule, spiffeId: string, key: string): boolean {
  const id = spiffeIdOrUndefined(spiffeId);
  if (id !== undefined && !matchesAny(rule.workloads, spiffeIdSegments(id))) return false;
  if (!isKeyName(key)) return true;
  return matchesAny(rule.keys, key.split('/'));
}

function matchesAny(patterns: readonly Pattern[], segments: readonly string[]): boolean {
  return patterns.some((pattern) => matchesPattern(pattern, segments));
}

function ruleJson(rule: LoadedRule): object {
  const { exceptOperations: _declared, bindsNothing: _meant, ...decisive } = rule;
  const { id, effect, workloads, keys, operations, deniesAll, algorithms, dynamic, ...others } = decisive;
  // `dormant-after` acts through a freeze, and freezes are checked each time an approval is used.
  const { index: _index, otherRegions, dormantAfterMs: _frozen, freshnessMs, ...more } = others;
  // `alternatives` changes nothing that this rule allows.
  const { alternatives: _otherRules, ...rest } = more;
  rest satisfies Record<string, never>;
  return {
    id,
    effect,
    workloads: sortedTexts(workloads),
    keys: sortedTexts(keys),
    // A release that adds an operation must not void approvals.
    operations: deniesAll ? [ALL_OPERATIONS] : operations.toSorted(),
    algorithms: algorithms?.toSorted() ?? null,
    ...(otherRegions === undefined ? {} : { otherRegions }),
    ...(freshnessMs === undefined ? {} : { freshnessMs }),
    ...(dynamic === undefined ? {} : { terms: termsAuthority(dynamic) }),
  };
}

function lifecycleJson({ id, methods, keys, quorum }: LoadedLifecycleRule): object {
  return {
    id,
    methods: methods.toSorted(),
    keys: keys === undefined ? null : sortedTexts(keys),
    quorum: sortedQuorum(quorum),
  };
}

/** Returns the certificate profiles that the rule allows: all of them if it names none. */
function profilesOf(
  certificateProfiles: LoadedPolicy['certificateProfiles'],
  { operations, dynamic }: LoadedRule,
): object {
  if (!operations.includes('sign-certificate')) return [];
  const named = dynamic?.typed.certificate?.profiles;
  return certificateProfiles
    .filter(({ id }) => named?.includes(id) ?? true)
    .toSorted((a, b) => (a.id < b.id ? -1 : 1));
}
