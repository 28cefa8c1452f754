/** Pairs the entries of `keys` in two policies. A key can move between entries, so pairs go by keys and not by id. */

import type { LoadedKeyTerms } from '../load/load-keys.ts';
import type { PolicyDocument, PolicyText } from '../load/policy-text.ts';
import { type Pattern, patternCovers, patternsOverlap } from '../rule/pattern.ts';
import { changedValueLines } from './changed-values.ts';
import { widenings } from './direction.ts';
import { KEY, type KeySettings, type WrittenKeyEntry } from './directions.ts';
import { writtenPolicy } from './wider-terms.ts';

interface KeyEntry {
  readonly id: string;
  readonly keys: readonly Pattern[];
  readonly settings: KeySettings;
}

/** The entries that some key has before and after a change. At most one is undefined. */
export interface KeyEntryPair {
  readonly old: KeyEntry | undefined;
  readonly next: KeyEntry | undefined;
}

export function keyEntryPairs(before: PolicyText, after: PolicyText): KeyEntryPair[] {
  const oldEntries = entriesByKeys(before);
  const newEntries = entriesByKeys(after);
  // The entries of one policy never overlap, so only these can exchange keys.
  const gone = [...oldEntries].flatMap(([keys, entry]) => (newEntries.has(keys) ? [] : entry));
  const added = [...newEntries].flatMap(([keys, entry]) => (oldEntries.has(keys) ? [] : entry));
  const successions = [...oldEntries].flatMap(([keys, old]) => {
    const successors = newEntries.has(keys) ? [newEntries.get(keys)] : counterparts(old, added);
    return successors.map((next) => ({ old, next }));
  });
  const first = added.filter((next) => counterparts(next, gone).includes(undefined));
  return [...successions, ...first.map((next) => ({ old: undefined, next }))];
}

/**
 * Shows the old values for keys that get another entry or none, which a comparison by id omits: those of the settings
 * that get weaker, and of `destroyAfter`, which applies to every key.
 */
export function movedKeyLines(before: PolicyText, after: PolicyText): string[] {
  return keyEntryPairs(before, after).flatMap(({ old, next }) => {
    if (old?.id === next?.id) return [];
    const weaker = old === undefined ? [] : widenings(KEY, old.settings, next?.settings);
    const names = new Set(['destroyAfter', ...weaker.map((path) => path.replace(/\..*/, ''))]);
    const was: PolicyDocument = old?.settings ?? {};
    const now: PolicyDocument = next?.settings ?? {};
    const lines = [...names].flatMap((name) => changedValueLines(name, was[name], now[name]));
    return lines.map((line) => `${moveText(old, next)}: ${line}`);
  });
}

function moveText(old: KeyEntry | undefined, next: KeyEntry | undefined): string {
  if (old === undefined) return `for the keys that join the entry ${next?.id}`;
  if (next === undefined) return `for the keys that leave the entry ${old.id}`;
  return `for the keys that move from the entry ${old.id} to ${next.id}`;
}

/** Names the keys of a pair, such as `shop/* of the entry cards`. */
export function keysOfPair({ old, next }: KeyEntryPair): string {
  const was = old?.keys.map(({ text }) => text).join(', ');
  const now = next?.keys.map(({ text }) => text).join(', ');
  if (old === undefined) return `${now} that join the entry ${next?.id}`;
  if (next === undefined) return `${was} that leave the entry ${old.id}`;
  if (was === now) return `${now} of the entry ${next.id}`;
  return `${was} that move to the entry ${next.id} for ${now}`;
}

/** Returns those of `others` that share a key with the entry, and undefined if one of its keys may match none. */
function counterparts({ keys }: KeyEntry, others: readonly KeyEntry[]): (KeyEntry | undefined)[] {
  const sharing = others.filter((other) =>
    other.keys.some((one) => keys.some((key) => patternsOverlap(one, key))),
  );
  const patterns = sharing.flatMap((other) => other.keys);
  const isCovered = keys.every((key) => patterns.some((one) => patternCovers(one, key)));
  return isCovered ? sharing : [...sharing, undefined];
}

function entriesByKeys(text: PolicyText): Map<string, KeyEntry> {
  const written = new Map(writtenPolicy(text).keys?.map((one) => [one.id, one]));
  return new Map(
    text.loaded.keys.map((entry) => [
      entry.keys.map((pattern) => pattern.text).join(' '),
      { id: entry.id, keys: entry.keys, settings: settingsOf(entry, written.get(entry.id)) },
    ]),
  );
}

export function settingsOf(
  { windows, guessLimit }: LoadedKeyTerms,
  written: WrittenKeyEntry | undefined,
): KeySettings {
  if (written === undefined) throw new RangeError('a loaded key entry is not in the document');
  return {
    ...written,
    rotation: { ...written.rotation, windows: written.rotation?.windows && windows },
    decryptionEpoch: guessLimit?.epoch,
  };
}
