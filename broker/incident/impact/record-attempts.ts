/** Works out from audit entries how many attempts the records of one guess-limited key have left. */

import type { Entry } from '../../audit/entry/entry-format.ts';

export interface RecordAttempts {
  /** Used in the current epoch, by all callers. */
  readonly attempts: number;
  /** Undefined if the log does not show it. */
  readonly attemptsLeft: number | undefined;
}

/** Names the counter, which includes the epoch, once for each attempt that the entry was charged. */
export function countersOf({ inputs }: Entry): readonly unknown[] {
  const counters = inputs?.['guesses'];
  return Array.isArray(counters) ? counters : [];
}

export function isLimited(entry: Entry): boolean {
  return countersOf(entry).length > 0 || numberIn(entry, 'maxDecryptions') !== undefined;
}

/**
 * @param entries every attempt at the records, and every refusal of one, newest first for each record
 * @param newest each log's last attempt with the key, which shows the current epoch and limit
 * @param isWhole false if earlier attempts may be missing
 */
export function attemptsOf(
  entries: readonly Entry[],
  newest: readonly Entry[],
  isWhole: boolean,
): { counter: unknown; byRecord: ReadonlyMap<string | undefined, RecordAttempts> } {
  const charged = [...newest, ...entries].filter(isLimited).sort((a, b) => b.time.localeCompare(a.time));
  const [last] = charged;
  const counter = last && countersOf(last).at(-1);
  const loggedLimit = charged
    .filter(({ policy }) => policy === last?.policy)
    .map((entry) => numberIn(entry, 'maxDecryptions'))
    .find((max) => max !== undefined);
  const histories = [...Map.groupBy(entries, ({ input }) => input?.sha256)].map(([digest, own]) => ({
    digest,
    ...historyOf(own, counter),
  }));
  // Entries without `maxDecryptions` also merge repeated refusals. One refused record shows how many attempts lock one.
  const refusedAt = histories.reduce((most, one) => (one.isRefused ? Math.max(most, one.attempts) : most), 0);

  const leftOf = ({ attempts, isRefused, isCounted }: History): number | undefined => {
    if (isRefused) return 0;
    if (loggedLimit === undefined) return refusedAt > 0 && attempts === refusedAt ? 0 : undefined;
    if (attempts >= loggedLimit) return 0;
    return isWhole || isCounted ? loggedLimit - attempts : undefined;
  };
  const byRecord = new Map(
    histories.map((one) => [one.digest, { attempts: one.attempts, attemptsLeft: leftOf(one) }]),
  );
  return { counter, byRecord };
}

interface History {
  readonly attempts: number;
  /** True if a broker found no attempt left, and no other policy has allowed one since. */
  readonly isRefused: boolean;
  /** True if the last attempt has the broker's own count, which includes attempts whose entries are gone. */
  readonly isCounted: boolean;
}

function historyOf(entries: readonly Entry[], counter: unknown): History {
  const guesses = entries.filter((entry) => countersOf(entry).includes(counter));
  const [last] = guesses;
  if (last === undefined) return { attempts: 0, isRefused: false, isCounted: false };
  const logged = guesses.flatMap(countersOf).filter((name) => name === counter).length;
  return {
    attempts: guesses.reduce((most, entry) => Math.max(most, brokerCountOf(entry) ?? 0), logged),
    // A refusal can be logged before the concurrent guesses that caused it.
    isRefused: entries.some(
      ({ decision, policy, time }) => decision === 'deny' && (policy === last.policy || time > last.time),
    ),
    isCounted: brokerCountOf(last) !== undefined,
  };
}

function brokerCountOf(entry: Entry): number | undefined {
  const max = numberIn(entry, 'maxDecryptions');
  const left = numberIn(entry, 'attemptsLeft');
  return max === undefined || left === undefined ? undefined : max - left;
}

function numberIn({ inputs }: Entry, name: 'maxDecryptions' | 'attemptsLeft'): number | undefined {
  const value = inputs?.[name];
  return typeof value === 'number' ? value : undefined;
}
