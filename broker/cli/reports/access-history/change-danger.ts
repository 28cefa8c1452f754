/** Ranks a difference between two access models by its danger. */

import { isCaveat } from '../../../../policy/diff/logged-lines.ts';
import { isMap } from '../../../../policy/load/policy-text.ts';
import { changedTerms, type FactDifference, type FactKind } from '../../../../policy/review/access-facts.ts';
import { newKeyCount } from '../../../../policy/review/fact-sentences.ts';
import { impliesQuorum } from '../../../../policy/terms/written-seats.ts';

/** Most dangerous first. */
const DANGERS = [
  'lost-control',
  'new-administrator',
  'new-power',
  'new-auditor',
  'wider-access',
  'other',
] as const;

export type Danger = (typeof DANGERS)[number];

export interface Risk {
  readonly danger: Danger;
  readonly text: string;
  /** The SPIFFE ID, pattern or approver that joins `role`. */
  readonly who?: string;
  /** `administrators`, `approvers`, or a role of the policy. */
  readonly role?: string;
}

export const GAIN: RegExp = /^(spiffe:\S+(?: that are also spiffe:\S+)*) gains /;
export const OTHER_GAIN: RegExp = /^somebody may gain by the change to (\S+) ?(.*)$/;
export const PEOPLE_PARTS: readonly string[] = ['role', 'tenant', 'group', 'approver'];
/** The sections of lastmile.yaml that say who can authenticate. */
const TRUST_SETTING = /^(attestation|people_ca|trust_domains|trust_bundle|renewal|a trust bundle)\b/;

type Test = (difference: FactDifference, gains: Gains) => boolean;

/** The danger that a difference of each kind can have, and when it has it. */
const DANGER_OF_KIND: Readonly<Record<FactKind, { readonly danger: Danger; readonly applies: Test }>> = {
  administrator: { danger: 'new-administrator', applies: isAdded },
  'role-member': { danger: 'new-power', applies: isAdded },
  'tenant-owner': { danger: 'new-power', applies: isAdded },
  'group-member': { danger: 'new-power', applies: isAdded },
  approver: { danger: 'new-power', applies: (one, gains) => hasNewKey(one) || isWider(one, gains) },
  role: { danger: 'new-power', applies: isWider },
  tenant: { danger: 'new-power', applies: isWider },
  governance: { danger: 'lost-control', applies: isRemovedOrWider },
  lifecycle: { danger: 'lost-control', applies: isRemovedOrWider },
  rule: {
    danger: 'lost-control',
    applies: (one, gains) => losesDenial(one, gains) || losesQuorum(one, gains),
  },
  setting: { danger: 'other', applies: () => false },
  freeze: { danger: 'other', applies: () => false },
};

/** What the lines of `policy diff` say about a change. Only its search can tell whether new terms allow more. */
export class Gains {
  readonly #workloads = new Set<string>();
  readonly #byRule = new Map<string, string[]>();
  readonly #wider = new Set<string>();

  constructor(lines: readonly string[]) {
    for (const line of lines) {
      const [, part, id] = OTHER_GAIN.exec(line) ?? [];
      if (part !== undefined) this.#wider.add(`${part} ${id}`);
      const workloads = GAIN.exec(line)?.[1]?.split(' that are also ') ?? [];
      if (workloads.length === 0) continue;
      for (const workload of workloads) this.#workloads.add(workload);
      const rules = /, by (\S+(?:(?<=,) \S+)*)/.exec(line)?.[1]?.split(/[ ,:]+/) ?? [];
      for (const rule of rules) this.#byRule.getOrInsert(rule, []).push(...workloads);
    }
  }

  /** Returns the workloads and patterns that gain under a rule, or under any. */
  workloadsUnder(rule: string | undefined): string[] {
    return rule === undefined ? [...this.#workloads] : (this.#byRule.get(rule) ?? []);
  }

  widens(part: string, id: string): boolean {
    return this.#wider.has(`${part} ${id}`);
  }
}

export function byDanger(one: { danger: Danger }, other: { danger: Danger }): number {
  return DANGERS.indexOf(one.danger) - DANGERS.indexOf(other.danger);
}

export function dangerOf(difference: FactDifference, gains: Gains): Danger {
  const { danger, applies } = DANGER_OF_KIND[difference.kind];
  if (!applies(difference, gains)) return 'other';
  return difference.kind === 'role-member' && difference.name === 'auditors' ? 'new-auditor' : danger;
}

/** Names whoever joins a role, so that a report can list them. */
export function riskOf(difference: FactDifference & Pick<Risk, 'danger' | 'text'>): Risk {
  const { change, kind, name, who, danger, text } = difference;
  if (change !== 'added') return { danger, text };
  if (kind === 'administrator') return { danger, text, who, role: 'administrators' };
  if (kind === 'role-member') return { danger, text, who, role: name };
  if (kind === 'tenant-owner') return { danger, text, who };
  return { danger, text, who: who || name, role: 'approvers' };
}

/** Returns the gains that concern no role and no approver. A caveat may hide one. */
export function workloadRisks(lines: readonly string[]): Risk[] {
  return lines.flatMap((text): Risk[] => {
    if (GAIN.test(text) && text.includes(' without approval, ')) return [{ danger: 'lost-control', text }];
    if (GAIN.test(text) || isCaveat(text)) return [{ danger: 'wider-access', text }];
    const part = OTHER_GAIN.exec(text)?.[1];
    return part === undefined || PEOPLE_PARTS.includes(part) ? [] : [{ danger: 'wider-access', text }];
  });
}

export function trustRisks(lines: readonly string[]): Risk[] {
  return lines.filter((line) => TRUST_SETTING.test(line)).map((text) => ({ danger: 'wider-access', text }));
}

function isAdded({ change }: FactDifference): boolean {
  return change === 'added';
}

function hasNewKey(difference: FactDifference): boolean {
  return difference.change !== 'removed' && newKeyCount(difference) > 0;
}

function isWider({ change, kind, name }: FactDifference, gains: Gains): boolean {
  return change === 'changed' && gains.widens(kind, name);
}

function isRemovedOrWider(difference: FactDifference, gains: Gains): boolean {
  return difference.change === 'removed' || isWider(difference, gains);
}

function losesDenial({ change, before, terms }: FactDifference, gains: Gains): boolean {
  if (change === 'added' || (before ?? terms)?.['effect'] !== 'deny') return false;
  return change === 'removed' || gains.workloadsUnder(undefined).length > 0;
}

function losesQuorum(difference: FactDifference, gains: Gains): boolean {
  const old = difference.before?.['quorum'];
  const next = difference.terms?.['quorum'];
  if (!isMap(old) || !changedTerms(difference).includes('quorum')) return false;
  if (!isMap(next) || !impliesQuorum(next, old)) return true;
  // The seats are as strict as before, so a gain comes from another term, such as a shorter wait.
  return gains.workloadsUnder(difference.name).length > 0;
}
