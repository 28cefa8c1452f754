/** Decides whether a difference gives something to a given person, under any of the names that the policy links. */

import type { FactDifference } from '../../../../policy/diff/access-facts.ts';
import { namesIn, newKeyCount } from '../../../../policy/diff/fact-sentences.ts';
import type { FoundGain, RankedDifference } from '../../../../policy/diff/ranked-change.ts';
import { exactPattern, type People, type Person } from '../../../../policy/review/people.ts';
import { type Pattern, parseSpiffeIdPattern, patternsOverlap } from '../../../../policy/rule/pattern.ts';
import type { WrittenPolicy } from '../../../../policy/schema/schema.ts';

/** All the names of some people. */
export class Names {
  readonly #approvers: readonly string[];
  readonly #patterns: readonly Pattern[];

  /** @param directories those before and after a change, which may itself add or remove a link */
  constructor(names: readonly string[], directories: readonly People[]) {
    const entries = names.map((name) => directories.flatMap((directory) => directory.find(name) ?? []));
    const people = entries.flatMap((own) => own.filter((one) => !isSuccessor(one, own[0])));
    const keepsId = (one: Person): boolean => !isSuccessor(directories.at(-1)?.find(one.name), one);
    this.#approvers = people.filter(keepsId).flatMap(({ approver }) => approver ?? []);
    const ids = [...names, ...people.flatMap(({ ownIds }) => ownIds)];
    const others = people.flatMap(({ alsoRequestsAs }) => alsoRequestsAs.map(({ pattern }) => pattern));
    this.#patterns = [...ids.flatMap((id) => exactPattern(id) ?? []), ...others];
  }

  /** @param name an approver's id, a SPIFFE ID or a pattern */
  has(name: string): boolean {
    if (!name.startsWith('spiffe://')) return this.#approvers.includes(name);
    return this.#patterns.some((own) => overlaps(own, name));
  }
}

/** True if an approver's id has passed to somebody else, who has other SPIFFE IDs and other keys. */
function isSuccessor(later: Person | undefined, earlier: Person | undefined): boolean {
  if (later?.approver === undefined || later.approver !== earlier?.approver) return false;
  if (later.ownIds.length === 0 || earlier.ownIds.length === 0) return false;
  const known = new Set([...earlier.ownIds, ...earlier.publicKeys]);
  return known.isDisjointFrom(new Set([...later.ownIds, ...later.publicKeys]));
}

/** The workloads and patterns that gain by a change. */
export class GainingWorkloads {
  readonly all: readonly string[];
  readonly #byRule = new Map<string, string[]>();

  constructor(found: readonly FoundGain[]) {
    this.all = [...new Set(found.flatMap(({ workloads = [] }) => workloads))];
    for (const { workloads = [], rules = [] } of found) {
      for (const rule of rules) this.#byRule.getOrInsert(rule, []).push(...workloads);
    }
  }

  under(rule: string): readonly string[] {
    return this.#byRule.get(rule) ?? [];
  }
}

/** Returns the approvers' ids, SPIFFE IDs and patterns that gain by a difference. */
export function beneficiariesOf(
  difference: RankedDifference,
  gains: GainingWorkloads,
  after: WrittenPolicy,
): readonly string[] {
  const { change, kind, name, who } = difference;
  switch (kind) {
    case 'administrator':
    case 'role-member':
    case 'tenant-owner':
    case 'group-member':
      return change === 'added' ? [who] : [];
    case 'approver':
      return change !== 'removed' && newKeyCount(difference) > 0 ? [name] : [];
    case 'role':
    case 'tenant':
      return difference.rank === 'other' ? [] : holdersOf(difference, after);
    case 'rule':
      return ruleBeneficiaries(difference, gains);
    case 'freeze':
      return change === 'removed' ? unfrozen(difference) : [];
    case 'governance':
    case 'lifecycle':
    case 'setting':
      return [];
  }
}

function holdersOf({ kind, name }: FactDifference, { roles, tenants }: WrittenPolicy): string[] {
  if (kind === 'role') return roles?.find(({ id }) => id === name)?.members ?? [];
  return tenants?.find(({ id }) => id === name)?.owners ?? [];
}

/** A gain names the rule that allows it, and not the deny rule that no longer prevents it. */
function ruleBeneficiaries(
  { change, name, before, terms }: FactDifference,
  gains: GainingWorkloads,
): readonly string[] {
  const old = before ?? terms;
  if (old?.['effect'] !== 'deny' || change === 'added') return gains.under(name);
  const denied = namesIn(old, 'workloads').map(parseSpiffeIdPattern);
  return gains.all.filter((gainer) => denied.some((one) => overlaps(one, gainer)));
}

function unfrozen({ name: kind, who: subject }: FactDifference): string[] {
  if (kind === 'cut-off') return [subject.replace(/@.*/, '')];
  return ['workload', 'approver', 'subject'].includes(kind) ? [subject] : [];
}

/** The subject of a freeze, or a line in a copy of a log, need not be a valid pattern. */
function overlaps(pattern: Pattern, text: string): boolean {
  const segments = text.split('/').slice(2);
  return patternsOverlap(pattern, { text, segments, exact: !text.includes('*') });
}
