/**
 * Finds the data keys that `re-encrypt --new-data-key` may have generated. That command decrypts a ciphertext, generates
 * a data key, and then discards the ciphertext. No entry links the two, so only their times can.
 */

import type { Entry } from '../../../audit/entry/entry-format.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { firstEntries, type LogQueries } from '../../../audit/query/queries.ts';
import { DECRYPTIONS, inputOf, keyUsesOf, SUCCEEDED } from './key-uses.ts';

/** The time in which a workload was replacing a ciphertext of a key. */
interface Span {
  readonly from: string;
  readonly to: string;
}

/** Beyond this many, all the time until the last discard counts as one replacement. */
const MAX_DISCARDS = 50_000;

/** Returns those of `origins` that happened while their workload was replacing a ciphertext of the same key. */
export async function possibleReplacements(log: LogQueries, origins: readonly Entry[]): Promise<Set<Entry>> {
  const generated = origins.filter(({ operation }) => operation === 'generate-data-key').sort(byTime);
  const [first] = generated;
  if (first === undefined) return new Set();
  const actors: Filter = {
    kind: 'key-use',
    workload: [...new Set(generated.map(({ subject }) => subject))],
    key: [...new Set(generated.map(({ key = '' }) => key))],
    ...SUCCEEDED,
  };
  const discarding = { ...actors, operation: 're-encrypt', output: '', performed: 'yes', since: first.time };
  const page = await firstEntries(log, discarding, { limit: MAX_DISCARDS, oldestFirst: true });
  const discards = page.entries.map(({ entry }) => entry);
  const spans = await spansOf(log, discards, actors);
  const unread = page.rest && (await unreadSpan(log, discarding, discards));
  const found = new Set(generated.filter(({ time }) => unread && unread.from <= time && time <= unread.to));
  for (const [actor, own] of Map.groupBy(generated, actorOf)) {
    for (const entry of inSpans(own, spans.get(actor) ?? [])) found.add(entry);
  }
  return found;
}

/** Returns, for each workload and key, the times from a decryption to the discard of the same ciphertext. */
async function spansOf(
  log: LogQueries,
  discards: readonly Entry[],
  actors: Filter,
): Promise<Map<string, Span[]>> {
  const idOf = (entry: Entry): string => `${actorOf(entry)} ${inputOf(entry)}`;
  const found = keyUsesOf(log, new Set(discards.map(inputOf)), (input) => ({
    ...actors,
    operation: DECRYPTIONS,
    input,
  }));
  const unmatched = Map.groupBy(await Array.fromAsync(found), idOf);
  const spans = new Map<string, Span[]>();
  for (const discard of discards) {
    const decryption = takeDecryption(unmatched.get(idOf(discard)) ?? [], discard);
    spans.getOrInsert(actorOf(discard), []).push({ from: decryption?.time ?? '', to: discard.time });
  }
  return spans;
}

/** Rows that share a data key each decrypt it, so a decryption belongs to only one discard. */
function takeDecryption(decryptions: Entry[], { time, peer }: Entry): Entry | undefined {
  // The workload's application may read the row meanwhile, on another connection.
  const own = decryptions.findLastIndex((one) => one.time <= time && one.peer === peer);
  const at = own >= 0 ? own : decryptions.findLastIndex((one) => one.time <= time);
  return at < 0 ? undefined : decryptions.splice(at, 1)[0];
}

async function unreadSpan(log: LogQueries, discarding: Filter, read: readonly Entry[]): Promise<Span> {
  const { entries } = await firstEntries(log, discarding, { limit: 1 });
  // The first unread replacement began while the last ones that were read were running.
  return { from: read[read.length >> 1]?.time ?? '', to: entries[0]?.entry.time ?? '' };
}

/** @param entries oldest first */
function inSpans(entries: readonly Entry[], spans: readonly Span[]): Entry[] {
  const waiting = spans.toSorted((a, b) => b.from.localeCompare(a.from));
  let coveredUntil = '';
  return entries.filter(({ time }) => {
    for (let span = waiting.at(-1); span !== undefined && span.from <= time; span = waiting.at(-1)) {
      if (span.to > coveredUntil) coveredUntil = span.to;
      waiting.pop();
    }
    return time <= coveredUntil;
  });
}

function actorOf({ subject, key }: Entry): string {
  return `${subject} ${key}`;
}

function byTime(a: Entry, b: Entry): number {
  return a.time.localeCompare(b.time);
}
