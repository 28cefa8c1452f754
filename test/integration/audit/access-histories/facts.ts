/** Spells the record and the report's differences as the same facts, so that they can be compared. */

import { expect } from 'vitest';
import type { Step } from './generate.ts';
import { type Access, JOBS, LOGINS, laptopOf, type Quorum } from './record.ts';

/** From `KIND NAME WHO` to the terms that the history varies. */
export type Facts = Record<string, string>;

const words = (...parts: unknown[]): string => parts.flat().filter(Boolean).join(' ');
const quorumText = (quorum?: Quorum) => quorum && words(quorum.approvals, 'of', quorum.of.toSorted());
const ruleText = (workloads: string[], isEmergency: boolean, quorum?: Quorum): string =>
  words(workloads.toSorted(), isEmergency && 'emergency', quorumText(quorum));

export function factsOf({ administrators, policy, frozen }: Access): Facts {
  const facts: Facts = { 'rule release': ruleText([JOBS], false, policy.release) };
  for (const id of administrators) facts[`administrator ${id}`] = '';
  for (const what of frozen) facts[`freeze ${what}`] = '';
  for (const [role, members] of Object.entries(policy.roles)) {
    if (members.length > 0) facts[`role ${role}`] = '';
    for (const id of members) facts[`role-member ${role} ${id}`] = '';
  }
  for (const [group, members] of Object.entries(policy.groups))
    for (const id of members) facts[`group-member ${group} ${id}`] = '';
  for (const [id, { holder, keys, isLinked, hasLaptop }] of Object.entries(policy.approvers))
    facts[`approver ${id}`] = words(keys, isLinked && LOGINS[holder], hasLaptop && laptopOf(holder));
  for (const [id, signers] of Object.entries(policy.signers))
    if (signers.length > 0) facts[`rule ${id}`] = ruleText(signers, id === 'hotfix');
  if (policy.governance) facts['governance'] = words(quorumText(policy.governance));
  return facts;
}

export const factName = ({ kind, name, who }): string => words(kind, name, who);

/** Returns the names of the facts that a step adds, removes or changes. */
export function changedBy({ before, after }: Step): string[] {
  const old = factsOf(before);
  const next = factsOf(after);
  return Object.keys({ ...old, ...next })
    .filter((name) => old[name] !== next[name])
    .sort();
}

/** Returns the record's name for an approver's keys. */
type KeysWith = (jwk: string) => string | undefined;

function termsText(kind: string, terms, keysWith: KeysWith): string {
  if (kind === 'rule') return ruleText(terms.workloads, terms.emergency, terms.quorum);
  if (kind === 'governance') return words(quorumText(terms));
  if (kind !== 'approver') return '';
  const { publicKey } = terms.keys.find(({ method }) => method === 'jws');
  return words(keysWith(publicKey), terms.spiffeId, terms.alsoRequestsAs);
}

/** The record does not model the cut-off with which `workload remove` ends certificates. */
export const isCutOff = (fact): boolean => factName(fact).startsWith('freeze cut-off ');

export function listedFacts(facts, keysWith: KeysWith): Facts {
  return Object.fromEntries(
    facts
      .filter((fact) => !isCutOff(fact))
      .map((fact) => [factName(fact), termsText(fact.kind, fact.terms, keysWith)]),
  );
}

/** Applies the differences of the listed changes, oldest first. Each must start from what the facts say by then. */
export function applied(first: Facts, changes, keysWith: KeysWith): Facts {
  const facts = { ...first };
  for (const { leaf, differences } of changes.toSorted((one, other) => one.leaf - other.leaf)) {
    for (const difference of differences) {
      const { change, kind, terms, before = terms } = difference;
      const name = factName(difference);
      const old = change === 'added' ? undefined : termsText(kind, before, keysWith);
      expect(facts[name], `${name} before entry ${leaf} ${change} it`).toBe(old);
      if (change === 'removed') delete facts[name];
      else facts[name] = termsText(kind, terms, keysWith);
    }
  }
  return facts;
}
