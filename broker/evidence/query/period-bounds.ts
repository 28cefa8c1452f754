/** Explains the `refusals` entries of a listing whose repeats and whose own time lie on different sides of a period's bound. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import type { Filter } from '../../audit/query/filter.ts';
import type { NamedLog } from '../../audit/query/multi-log.ts';
import { firstEntries, type LeafRange, MAX_LIMIT, type Period } from '../../audit/query/queries.ts';
import { mayMatchRepeats, repeatSpan, repeatsIn, summariesFor } from '../../audit/query/request-counts.ts';
import type { Omission } from '../shared/omissions.ts';

export class PeriodBounds {
  readonly #since: number;
  readonly #until: number;
  #lateEntries = 0;
  #earlier = 0;
  #spanning = 0;

  constructor({ since, until }: Period) {
    this.#since = since ? Date.parse(since) : Number.NEGATIVE_INFINITY;
    this.#until = until ? Date.parse(until) : Number.POSITIVE_INFINITY;
  }

  isLate({ time }: Entry): boolean {
    return Number.isFinite(this.#until) && Date.parse(time) >= this.#until;
  }

  add(entry: Entry): void {
    if (entry.kind !== 'refusals') return;
    if (this.isLate(entry)) this.#lateEntries += 1;
    const { first, last } = repeatSpan(entry);
    const repeats = repeatsIn(entry, {}, []).reduce((sum, { requests }) => sum + requests, 0);
    if (last < this.#since) this.#earlier += repeats;
    else if (first < this.#since || last >= this.#until) this.#spanning += repeats;
  }

  /** Returns a line for each case that occurred. */
  notes(): string {
    const entries = this.#lateEntries === 1 ? 'entry was' : 'entries were';
    const refusals = this.#earlier === 1 ? 'refusal' : 'refusals';
    const cases = [
      [this.#lateEntries, `${entries} logged after the period, for refusals within it`],
      [this.#earlier, `repeated ${refusals} happened before the period, although logged within it`],
      [this.#spanning, 'repeated refusals span a bound of the period, so some of them happened outside it'],
    ] as const;
    return cases.map(([count, text]) => (count > 0 ? `${count} ${text}\n` : '')).join('');
  }
}

/** For an export, which selects every entry by its own time. Reads one page of `refusals` entries in each log. */
export async function lateRepeats(
  logs: readonly NamedLog[],
  filter: Filter,
  range: LeafRange,
): Promise<Omission[]> {
  if (filter.until === undefined || !mayMatchRepeats(filter)) return [];
  const late = { ...summariesFor(filter), since: filter.until };
  if (late.until === late.since) return [];
  const request = { ...range, limit: MAX_LIMIT, oldestFirst: true };
  const pages = await Promise.all(logs.map(({ log }) => firstEntries(log, late, request)));
  const groups = pages.flatMap(({ entries }) => entries.flatMap(({ entry }) => repeatsIn(entry, filter, [])));
  const count = groups.reduce((sum, { requests }) => sum + requests, 0);
  if (count === 0) return [];
  const isExact = pages.every(({ rest }) => rest === undefined);
  const what = 'refusals that were logged after the period';
  return [{ what, ...(isExact && { count }), advice: '--format csv lists them' }];
}
