/** Words what a policy change does to counts. */

import type { Count } from './counts.ts';

/** An earlier count. `isForeign` is set if it is in a file that the reader, a tenant, may not see. */
export type Shown = Count & { readonly isForeign: boolean };

const NOUNS = { limit: 'count', guard: 'history', guesses: 'counts' } as const;
const MAX_NAMED = 5;

export function keepsLine(heir: Count, from: readonly Shown[]): string {
  return `${titleOf(heir)} keeps ${whose(heir, from)}`;
}

export function afreshLine(heir: Count, from: readonly Shown[]): string {
  return `${titleOf(heir)} starts afresh in epoch ${heir.epoch}, without ${whose(heir, from)}`;
}

export function returnsLine(heir: Count, from: readonly Shown[]): string {
  const left = whose(heir, from, 'its present');
  return `${titleOf(heir)} returns to an earlier ${NOUNS[heir.kind]}, without ${left}`;
}

export function frozenMessage(heir: Count, old: Shown, epoch: number): string {
  const frozen = old.isForeign ? 'a frozen rule of another file' : `the frozen rule \`${old.name}\``;
  const keep = `to keep it, unfreeze that rule, or freeze \`${heir.name}\` too`;
  return `${titleOf(heir)} would take over the history of ${frozen}, which may lack values after a restore: ${keep}; to start afresh, set \`epoch: ${epoch}\` in this guard`;
}

export function otherMeasureMessage(heir: Count, old: Shown, epoch: number): string {
  const lost = `${titleOf(heir)} would lose ${whose(heir, [old])}, which counted something else`;
  const keep = old.isForeign ? '' : `to keep it, write \`${old.written}\`; `;
  return `${lost}: ${keep}to start afresh, set \`epoch: ${epoch}\` in this ${heir.kind}`;
}

export function splitMessage(heir: Count, rival: Count, epoch: number): string {
  const share = rival.isNamed
    ? `list \`${rival.name}\` instead`
    : 'move the limit to the top-level `limits` and list its name in both rules';
  return `${titleOf(heir)} would divide a count with ${titleOf(rival)}: to keep one count, ${share}; to start afresh, set \`epoch: ${epoch}\` in this limit`;
}

export function otherEpochMessage(heir: Count, old: Shown, epoch: number): string {
  const keep = `to keep them, give those keys an entry with \`${old.written}\``;
  return `${titleOf(heir)} would lose the attempts that were counted for its keys in another epoch: ${keep}; to start afresh, set \`decryptionEpoch: ${epoch}\``;
}

function whose(heir: Count, from: readonly Shown[], its = 'its'): string {
  const noun = NOUNS[heir.kind];
  const titles = [...new Set(from.map((old) => (old.isForeign ? 'a rule of another file' : titleOf(old))))];
  if (titles.every((title) => title === titleOf(heir))) return `${its} ${noun}`;
  const more = titles.length > MAX_NAMED ? ` and ${titles.length - MAX_NAMED} more` : '';
  return `the ${noun} of ${titles.slice(0, MAX_NAMED).join(' and ')}${more}`;
}

function titleOf({ kind, name, isNamed }: Count): string {
  if (kind === 'guesses') return `\`maxDecryptions\` of \`${name}\``;
  return isNamed ? `the limit \`${name}\`` : `the ${kind} of the rule \`${name}\``;
}
