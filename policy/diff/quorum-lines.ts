/** Describes a change to a written quorum, with its seats in words. */

import type { PolicyDocument } from '../load/policy-text.ts';
import { canonical } from '../names/canonical.ts';
import { changedValueLines, replacementLine } from './changed-values.ts';
import { listOf } from './diff-parts.ts';

const SEAT_FIELDS: ReadonlySet<string> = new Set(['approvals', 'of', 'all', 'any']);

export function quorumLines(
  field: string,
  old: PolicyDocument | undefined,
  next: PolicyDocument | undefined,
): string[] {
  if (old === undefined || next === undefined) {
    return [replacementLine(field, old && quorumText(old), next && quorumText(next))];
  }
  const settings = changedValueLines(field, settingsOf(old), settingsOf(next));
  if (seatsText(old) === seatsText(next)) return settings;
  return [replacementLine(field, seatsText(old), seatsText(next)), ...settings];
}

export function quorumText(quorum: PolicyDocument): string {
  const settings = Object.entries(settingsOf(quorum)).map(
    ([name, value]) => `${name} ${typeof value === 'string' ? value : canonical(value)}`,
  );
  return [seatsText(quorum), ...settings].join(', ');
}

function seatsText({ approvals, of, all, any }: PolicyDocument): string {
  if (any !== undefined) return listOf(any).map(seatsText).join(', or ');
  if (all !== undefined) return listOf(all).map(seatsText).join(' and ');
  return `${approvals} ${approvals === 1 ? 'approval' : 'approvals'} of ${[of].flat().join(' or ')}`;
}

function settingsOf(quorum: PolicyDocument): PolicyDocument {
  return Object.fromEntries(Object.entries(quorum).filter(([name]) => !SEAT_FIELDS.has(name)));
}
