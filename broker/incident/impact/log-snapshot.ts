/** Queries an audit log for one impact report, at a fixed log size so that later entries do not affect the result. */

import { operationsReturning } from '../../../policy/operations.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { gapText } from '../../audit/history/gap-advice.ts';
import { SCOPED_ROLE } from '../../audit/history/gap-search.ts';
import type { Gap } from '../../audit/history/verdict.ts';
import type { Dimension } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { logStartOf } from '../../audit/query/log-start.ts';
import { mergeByTime, type NamedLog } from '../../audit/query/multi-log.ts';
import {
  addTo,
  allPages,
  type Counts,
  type Coverage,
  countAll,
  type Group,
  type LogQueries,
  type LogStart,
  MAX_LIMIT,
  type Page,
} from '../../audit/query/queries.ts';
import { withoutRejections } from '../../audit/query/rejections.ts';
import { type Restriction, restrictionId } from '../../audit/query/restrictions.ts';
import type { Text } from '../../common/advice.ts';
import type { Citation, Span, Window } from './report.ts';

export const DECRYPTING: readonly string[] = [...operationsReturning('plaintext')];
/** Matches uses whose result reached the caller. Ignores `performed`, which is `no` for a cached result. */
export const RELEASED: Filter = { kind: 'key-use', decision: 'allow', reason: '' };
/** Matches uses whose result was released, or whose operation ran or may have run. */
export const USED: Filter = {
  kind: 'key-use',
  decision: 'allow',
  anyOf: [{ reason: '' }, { performed: ['yes', 'unknown'] }],
};
/** Matches uses that the token may have completed. */
export const OUTCOME_UNKNOWN: Filter = withoutRejections({
  kind: 'key-use',
  decision: 'allow',
  performed: 'unknown',
});

export interface EntryWithOrigin {
  readonly entry: Entry;
  /** Undefined for the report's own log. */
  readonly origin: string | undefined;
}

export interface LoggedRestriction extends Restriction {
  /** The entries that made or repeated it. */
  readonly entries: readonly { readonly log: LogSnapshot; readonly leaf: number }[];
}

export class LogSnapshot {
  /** The other brokers' logs, by origin. */
  others: ReadonlyMap<string, LogSnapshot> = new Map();
  readonly source: Omit<NamedLog, 'log'>;
  readonly #log: LogQueries;
  readonly coverage: Coverage & { readonly start: LogStart };
  /** Time of the last entry visible to the caller. */
  readonly endsAt: string | undefined;
  readonly gaps: Set<Text> = new Set();
  readonly containmentUnknown: Set<Text> = new Set();
  readonly containmentAssumes: Set<Text> = new Set();
  /** The entries that this log lacks at any time, also before the window. */
  historyGaps: readonly Gap[] = [];
  readonly notes: Set<Text> = new Set();
  /** Messages for selectors that match nothing in this log. They become gaps only if they apply to every log. */
  readonly unmatched: Set<string> = new Set();
  /** What this log's report relies on, by `restrictionId`. */
  readonly restrictions: Map<string, LoggedRestriction> = new Map();

  private constructor({ log, ...source }: NamedLog, last: Page, start: LogStart) {
    this.source = source;
    this.#log = log;
    this.coverage = { ...last, start };
    this.endsAt = last.entries[0]?.entry.time;
  }

  static async open(source: NamedLog): Promise<LogSnapshot> {
    const { log } = source;
    const last = await log.page({}, { limit: 1 });
    const snapshot = new LogSnapshot(source, last, await logStartOf(log, last));
    snapshot.#check(last);
    return snapshot;
  }

  /** Opens the logs in order, and makes each aware of the others. */
  static async openAll(logs: readonly NamedLog[]): Promise<LogSnapshot[]> {
    const byOrigin = new Map<string, LogSnapshot>();
    for (const source of logs) byOrigin.set(source.origin, await LogSnapshot.open(source));
    for (const snapshot of byOrigin.values()) {
      snapshot.others = new Map([...byOrigin].filter(([, other]) => other !== snapshot));
    }
    return [...byOrigin.values()];
  }

  /** The origin of the log that a restore replaced with this one, unless it is among `others`. */
  get missingPredecessor(): string | undefined {
    const { predecessor } = this.coverage.start;
    return predecessor && !this.others.has(predecessor) ? predecessor : undefined;
  }

  /** This log and the others. */
  get all(): LogSnapshot[] {
    return [this, ...this.others.values()];
  }

  /** Records that the verdict holds only if every current member enforces the restriction that these entries made. */
  relyOn(restriction: Restriction, citations: readonly Citation[]): void {
    const entries = citations.flatMap(({ origin, leaf }) => {
      const log = origin === undefined ? this : this.others.get(origin);
      return log === undefined ? [] : { log, leaf };
    });
    this.restrictions.set(restrictionId(restriction), { ...restriction, entries });
  }

  /** Records which parts of the window this log lacks. */
  checkWindow(
    origin: string,
    { since = '', until }: Window,
    gaps: readonly Gap[],
    isUpToDate: boolean,
  ): void {
    const { endsAt, coverage, missingPredecessor } = this;
    const isReplaced = [...this.others.values()].some((other) => other.coverage.start.predecessor === origin);
    // An outdated copy lacks recent entries, which must not look like an absence of impact.
    if (!isReplaced && !isUpToDate && !coverage.scoped && endsAt !== undefined && endsAt < (until ?? since))
      this.gaps.add(`the log ends at ${endsAt}, but the window extends beyond that`);
    for (const gap of gaps) this.gaps.add(gapText(gap));
    if (gaps.length > 0) return;
    const unseen = 'the window is fully covered, but earlier uses, freezes and key changes are not visible';
    if (coverage.prunedBefore > 0)
      this.notes.add(
        `entries before #${coverage.prunedBefore} (${coverage.start.retainedSince}) were pruned: ${unseen}`,
      );
    if (missingPredecessor !== undefined)
      this.notes.add(`a restore replaced the log ${missingPredecessor}: ${unseen}`);
  }

  /** Counts the entries that match all filters, largest group first. */
  async count(allOf: readonly Filter[], by: readonly Dimension[] = []): Promise<Counts> {
    const counts = await countAll(this.#log, { allOf }, by, { before: this.coverage.logSize });
    this.#check(counts);
    return counts;
  }

  /** Returns the entries that match all filters, newest first. */
  async entries(allOf: readonly Filter[], limit?: number, before?: number): Promise<Entry[]> {
    const found: Entry[] = [];
    for await (const page of this.pages(allOf, limit, before)) found.push(...page);
    return found;
  }

  /** Like `entries`, but holds one page in memory at a time. */
  async *pages(
    allOf: readonly Filter[],
    limit: number = Number.POSITIVE_INFINITY,
    before: number = this.coverage.logSize,
  ): AsyncGenerator<Entry[]> {
    if (limit === 0) return;
    let left = limit;
    for await (const page of allPages(this.#log, { allOf }, { before, limit: Math.min(limit, MAX_LIMIT) })) {
      this.#check(page);
      yield page.entries.slice(0, left).map(({ entry }) => entry);
      left -= page.entries.length;
      if (left <= 0) return;
    }
  }

  /** Searches all logs, newest first, because a freeze, rotation or ciphertext from one broker applies to all. */
  async everywhere(allOf: readonly Filter[]): Promise<EntryWithOrigin[]> {
    const each: EntryWithOrigin[][] = [];
    for (const [origin, snapshot] of [[undefined, this] as const, ...this.others])
      each.push((await snapshot.entries(allOf)).map((entry) => ({ entry, origin })));
    const all: EntryWithOrigin[] = [];
    for await (const found of mergeByTime(each, false)) all.push(found);
    return all;
  }

  async last(allOf: readonly Filter[], before?: number): Promise<Citation | undefined> {
    const [entry] = await this.entries(allOf, 1, before);
    return entry && cite(entry);
  }

  #check({ scoped, prunedBefore }: Coverage): void {
    if (scoped) this.gaps.add(SCOPED_ROLE);
    if (prunedBefore !== this.coverage.prunedBefore)
      this.gaps.add('entries were pruned while the report was being generated');
  }
}

export function cite({ leaf, time }: Pick<Citation, 'leaf' | 'time'>, origin?: string): Citation {
  return origin === undefined ? { leaf, time } : { origin, leaf, time };
}

/** Merges the groups for which `by` returns the same values. */
export function regroup(
  groups: readonly Group[],
  by: (values: readonly string[]) => readonly string[],
): Group[] {
  const sums = new Map<string, Group>();
  for (const group of groups) {
    const values = by(group.values);
    const id = JSON.stringify(values);
    if (sums.has(id)) addTo(sums.get(id)!, group);
    else sums.set(id, { ...group, values });
  }
  return [...sums.values()];
}

export function spanOf({ values: _values, ...span }: Group): Span {
  return span;
}

export function sumOf(spans: readonly Span[]): number {
  return spans.reduce((sum, { count }) => sum + count, 0);
}
