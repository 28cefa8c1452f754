/** Describes the gains of a change as a report's risks. */

import { byRank, type Gain, type Rank } from '../../../../policy/diff/gain-ranks.ts';
import { isCaveat } from '../../../../policy/diff/logged-lines.ts';
import type { FoundGain, RankedDifference } from '../../../../policy/diff/ranked-change.ts';

/** The classes that a report's JSON names, most dangerous first. */
const DANGERS = [
  'lost-control',
  'new-administrator',
  'new-power',
  'new-auditor',
  'wider-access',
  'other',
] as const;

export type Danger = (typeof DANGERS)[number];

export const DANGER_OF_RANK: Readonly<Record<Rank, Danger>> = {
  'weaker governance': 'lost-control',
  'new administrator': 'new-administrator',
  'power over the policy': 'new-power',
  'easier destruction': 'lost-control',
  'power to destroy keys': 'new-power',
  'weaker control': 'lost-control',
  'new power': 'new-power',
  'new auditor': 'new-auditor',
  'wider access': 'wider-access',
  other: 'other',
};

export interface Risk extends Pick<Gain, 'rank' | 'text'> {
  readonly danger: Danger;
  /** The SPIFFE ID, pattern or approver that joins `role`. */
  readonly who?: string;
  /** `administrators`, `approvers`, or a role of the policy. */
  readonly role?: string;
}

/** The sections of lastmile.yaml that say who can authenticate. */
const TRUST_SETTING = /^(attestation|people_ca|trust_domains|trust_bundle|renewal|a trust bundle)\b/;

export function risk(rank: Rank, text: string): Risk {
  return { rank, danger: DANGER_OF_RANK[rank], text };
}

/** Names whoever joins a role, so that a report can list them. */
export function riskOf(gain: RankedDifference | FoundGain): Risk {
  const plain = risk(gain.rank, gain.text);
  if (!('kind' in gain) || gain.change !== 'added') return plain;
  const { kind, name, who } = gain;
  if (kind === 'administrator') return { ...plain, who, role: 'administrators' };
  if (kind === 'role-member') return { ...plain, who, role: name };
  if (kind === 'tenant-owner') return { ...plain, who };
  if (kind === 'group-member') return { ...plain, who, role: 'approvers' };
  return kind === 'approver' ? { ...plain, who: name, role: 'approvers' } : plain;
}

/** Returns the rank and the class of a change. They can come from different risks, because a class spans ranks. */
export function worstOf(risks: readonly Risk[]): Pick<Risk, 'rank' | 'danger'> {
  return {
    rank: risks.toSorted(byRank)[0]?.rank ?? 'other',
    danger: DANGERS.find((danger) => risks.some((one) => one.danger === danger)) ?? 'other',
  };
}

/** A caveat may hide a gain. */
export function caveatRisks(lines: readonly string[]): Risk[] {
  return lines.filter(isCaveat).map((text) => risk('wider access', text));
}

export function trustRisks(lines: readonly string[]): Risk[] {
  return lines.filter((line) => TRUST_SETTING.test(line)).map((text) => risk('wider access', text));
}
