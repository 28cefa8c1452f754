/**
 * Decides what was frozen at a past time. Only the member that made a freeze logs it, and retention prunes that entry.
 * Later entries can then stand in for it: only a freeze can be lifted, and a freeze stays until it is lifted.
 */

import type { Freeze } from '../../../../policy/review/frozen.ts';
import { messagesOf } from '../../../audit/history/verdict.ts';
import { KEY_FREEZE } from '../../../incident/impact/freezes.ts';
import { someOf } from '../../shared/lists.ts';
import type { Change } from '../log-records.ts';
import { type Evidence, type Unknown, unknown } from './evidence.ts';
import { type AccessState, type AccessStep, freezeName, frozenIn, isFreezeEntry } from './steps.ts';

interface Around {
  readonly state: AccessState;
  readonly earlier: readonly AccessStep[];
  readonly later: readonly AccessStep[];
}

const MAX_NAMES = 10;

/** Returns only the freezes that are certain, or that no entry shows to be lifted. @param today those of the broker */
export function freezesAt(
  { state, earlier, later }: Around,
  today: readonly Freeze[],
  evidence: Evidence,
): { readonly frozen: Freeze[]; readonly unknowns: Unknown[] } {
  const logged = frozenIn(state);
  const last = byName(earlier);
  const next = byName(later.toReversed());
  const present = new Map(today.map(({ kind, subject }) => [`${kind} ${subject}`, { kind, subject }]));
  const candidates = new Map([...logged, ...(evidence.isWholeUntilNow ? present : [])]);
  for (const [name, { detail }] of next) {
    candidates.set(name, { kind: detail.what ?? '', subject: detail.whom ?? '' });
  }
  const frozen: Freeze[] = [];
  const uncertain: string[] = [];
  for (const [name, freeze] of candidates) {
    const answers = new Set([
      ...byEarlierEntries(logged.has(name), last.get(name), evidence),
      ...byLaterEntries(present.has(name), next.get(name), evidence),
    ]);
    if (answers.size !== 1) uncertain.push(name);
    if (answers.size === 1 ? answers.has(true) : logged.has(name)) frozen.push(freeze);
  }
  return { frozen, unknowns: unknownFreezes(uncertain, evidence) };
}

/** Returns the last of the steps' entries for each subject. */
function byName(steps: readonly AccessStep[]): Map<string, Change> {
  const entries = steps.map(({ cause }) => cause).filter(isFreezeEntry);
  const named = entries.map((entry) => [freezeName(entry), entry] as const);
  return new Map(named.filter(([name]) => !KEY_FREEZE.test(name)));
}

function byEarlierEntries(isFrozen: boolean, last: Change | undefined, evidence: Evidence): boolean[] {
  if (last?.kind === 'unfreeze' && last.outcome !== 'done') return [];
  if (evidence.earlierGaps.length === 0) return [isFrozen];
  return last !== undefined && last.time >= evidence.wholeSince ? [isFrozen] : [];
}

/** A later freeze proves nothing, because it may repeat an earlier one. */
function byLaterEntries(isFrozenNow: boolean, next: Change | undefined, evidence: Evidence): boolean[] {
  if (!evidence.isWholeUntilNow) return [];
  if (next === undefined) return [isFrozenNow];
  return next.kind === 'unfreeze' ? [true] : [];
}

function unknownFreezes(uncertain: readonly string[], { earlierGaps, isWholeUntilNow }: Evidence): Unknown[] {
  const hasGaps = earlierGaps.length > 0;
  const cause = hasGaps
    ? messagesOf(earlierGaps).join('; ')
    : 'a recovery or a crash left no entry that says so';
  if (hasGaps && !isWholeUntilNow) {
    return [unknown('freezes', `what was frozen is not known: ${cause}`, earlierGaps)];
  }
  if (uncertain.length === 0) return [];
  const message = `it is not known whether these were frozen at that time: ${someOf(uncertain, MAX_NAMES)}; ${cause}`;
  return [unknown('freezes', message, earlierGaps)];
}
