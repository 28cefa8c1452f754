/** Ranks the gains of a policy change by their danger, and marks a line of text with its rank. */

/** Most dangerous first. Whoever controls the policy can give themselves every other power. */
const DANGEROUS_RANKS = [
  'weaker governance',
  'new administrator',
  'power over the policy',
  'easier destruction',
  'power to destroy keys',
  'weaker control',
] as const;

/** `other` is the rank of a difference by which nobody gains. */
const RANKS = [...DANGEROUS_RANKS, 'new power', 'new auditor', 'wider access', 'other'] as const;

export type Rank = (typeof RANKS)[number];

export interface Gain {
  readonly rank: Rank;
  /** A sentence that says who gains which power. */
  readonly text: string;
  /** The id of the changed item, such as a role. Absent for a workload's gain, which several items may cause. */
  readonly item?: string;
}

const MARKED_LINE = /^\[(?:danger: )?([a-z ]+)\] (.*)$/;

export function byRank(one: Pick<Gain, 'rank'>, other: Pick<Gain, 'rank'>): number {
  return RANKS.indexOf(one.rank) - RANKS.indexOf(other.rank);
}

/** Audit entries and approval requests store these marks. */
export function markedLine({ rank, text }: Gain): string {
  const isDangerous = DANGEROUS_RANKS.some((one) => one === rank);
  return `[${isDangerous ? 'danger: ' : ''}${rank}] ${text}`;
}

/** Reverses `markedLine`. A mark that this release does not know counts as a weaker control. */
export function markedGain(line: string): Gain | undefined {
  const [, mark, text] = MARKED_LINE.exec(line) ?? [];
  if (text === undefined) return undefined;
  return { rank: RANKS.find((rank) => rank === mark) ?? 'weaker control', text };
}
