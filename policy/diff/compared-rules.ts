/** Lists the rules of two policies, and marks those whose meaning may differ between them. */

import type { CompiledRule } from '../decide/compiled-rule.ts';
import { isDryRun, Precedence } from '../decide/precedence.ts';
import { RuleTable } from '../decide/rule-table.ts';
import type { LoadedPolicy } from '../load/load.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import type { PolicyDocument, PolicyText } from '../load/policy-text.ts';
import { canonical } from '../names/canonical.ts';
import type { Operation } from '../operations.ts';
import { STATIC_FIELDS } from '../terms/rule-terms.ts';
import { listOf, type PartChange } from './diff-parts.ts';
import { formerIdsOf } from './renamed-rules.ts';

export type Side = 'before' | 'after';
export const SIDES: readonly Side[] = ['before', 'after'];

export interface ComparedRule {
  readonly rule: LoadedRule;
  readonly compiled: () => CompiledRule;
  readonly side: Side;
  readonly precedence: Precedence;
  /** False if its policy has no tenant and no dry run, which saves the search for rules that hold it. */
  readonly mayBeHeld: boolean;
  /** The named limits that only the new policy's rules list. Empty for a rule of the old policy. */
  readonly newLimits: ReadonlySet<string>;
  /** From `formerIdsOf`. Empty for a rule of the old policy. */
  readonly formerIds: ReadonlyMap<string, string>;
  /** Unique among the rules of both policies, in file order. */
  readonly position: number;
  /** The rule's conditions. */
  readonly written: PolicyDocument;
  /** Empty without conditions. It also differs if a definition that they name changed, such as a calendar. */
  readonly termsText: string;
  readonly isChanged: boolean;
}

export interface ResolvedRule extends ComparedRule {
  readonly operation: Operation;
  /** From `resolvedTerms`. */
  readonly terms: PolicyDocument;
}

export function comparedRules(
  policies: Readonly<Record<Side, PolicyText>>,
  parts: readonly PartChange[],
): ComparedRule[] {
  const { before, after } = policies;
  const redefined = redefinedNames(before, after, parts);
  const changedIds = new Set(parts.filter(({ part }) => part === 'rule').map(({ id }) => id));
  for (const id of before.loaded.lasting ?? []) if (!after.loaded.lasting?.has(id)) changedIds.add(id);
  const hasOtherProfiles =
    canonical(before.loaded.certificateProfiles) !== canonical(after.loaded.certificateProfiles);
  let position = 0;
  return SIDES.flatMap((side) => {
    const { loaded, document } = policies[side];
    const precedence = new Precedence(loaded);
    const mayBeHeld = loaded.tenants.length > 0 || loaded.rules.some(isDryRun);
    const newLimits = listedLimits(loaded).difference(listedLimits(before.loaded));
    const formerIds = side === 'after' ? formerIdsOf(before, after) : new Map<string, string>();
    const table = new RuleTable('');
    for (const rule of loaded.rules) table.add(rule);
    return loaded.rules.map((rule) => {
      const source = listOf(document.rules)[rule.index] ?? {};
      const fields = Object.entries(source).filter(([field]) => !STATIC_FIELDS.has(field));
      const written = Object.fromEntries(fields);
      const text = fields.length === 0 ? '' : canonical(written);
      const isRedefined = side === 'after' && redefined.some((name) => text.includes(name));
      const usesOtherProfiles = hasOtherProfiles && rule.operations.includes('sign-certificate');
      return {
        rule,
        compiled: () => table.rule(rule.index),
        side,
        precedence,
        mayBeHeld,
        newLimits,
        formerIds,
        position: position++,
        written,
        termsText: isRedefined ? `${text} redefined` : text,
        isChanged: changedIds.has(rule.id) || isRedefined || usesOtherProfiles,
      };
    });
  });
}

function listedLimits({ limitUsers }: LoadedPolicy): Set<string> {
  return new Set([...limitUsers].filter(([, ids]) => ids.length > 0).map(([name]) => name));
}

/** Returns the JSON-quoted names of changed definitions. A rule that refers to one has changed in meaning. */
function redefinedNames(before: PolicyText, after: PolicyText, parts: readonly PartChange[]): string[] {
  const changed = parts.filter(({ part, id }) => id !== '' && !['rule', 'role', 'key'].includes(part));
  const people = new Set(changed.filter(({ part }) => part === 'approver').map(({ id }) => id));
  return [
    ...changed.map(({ id }) => id),
    ...limitsWithOtherUsers(before.loaded, after.loaded),
    ...groupsOf(people, before.loaded),
    ...groupsOf(people, after.loaded),
  ].map((name) => JSON.stringify(name));
}

/** A rule that joins or leaves a named limit changes what is left for the others. */
function limitsWithOtherUsers(before: LoadedPolicy, after: LoadedPolicy): string[] {
  return [...after.limitUsers]
    .filter(([name, ids]) => canonical(ids) !== canonical(before.limitUsers.get(name)))
    .map(([name]) => name);
}

function groupsOf(people: ReadonlySet<string>, { groups }: LoadedPolicy): string[] {
  return [...groups].filter(([, members]) => members.some((id) => people.has(id))).map(([name]) => name);
}
