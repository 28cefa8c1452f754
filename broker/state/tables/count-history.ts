/**
 * Stores which counters keep the counts of which others, and the counts that rules gave up. Each is a row among the
 * budgets, whose amount is its expiry, so every release replicates it, backs it up and never lowers it.
 */

import type { Count, CountHistory, CountLink } from '../../../policy/load/counts.ts';
import { type Pattern, parseKeyPattern, parseSpiffeIdPattern } from '../../../policy/rule/pattern.ts';
import type { StateStore } from '../sqlite/database.ts';
import type { BudgetUse } from './budget-rows.ts';

const LINKS = '/links';
const RETIRED = '/retired';

type StoredCount = Omit<Count, 'workloads' | 'keys'> & Record<'workloads' | 'keys', readonly string[]>;

/** Returns the rows to pass to `BudgetRows.raise`. */
export function historyRows({ links, retired }: CountHistory): BudgetUse[] {
  const texts = (patterns: readonly Pattern[]): string[] => patterns.map(({ text }) => text);
  return [
    ...links.map(({ to, from, until }) => ({
      counter: LINKS,
      subject: JSON.stringify([to, from]),
      amount: until,
    })),
    ...retired.map(({ until, ...count }) => {
      const stored: StoredCount = { ...count, workloads: texts(count.workloads), keys: texts(count.keys) };
      return { counter: RETIRED, subject: JSON.stringify(stored), amount: until };
    }),
  ];
}

/** Reads the local state or replica. Each method leaves out what has expired at `now`, in Unix milliseconds. */
export class CountHistoryRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  links(now: number): CountLink[] {
    return this.#rows<[string, string]>(LINKS, now).map(({ value: [to, from], until }) => ({
      to,
      from,
      until,
    }));
  }

  history(now: number): CountHistory {
    const retired = this.#rows<StoredCount>(RETIRED, now).map(({ value, until }) => ({
      ...value,
      workloads: value.workloads.map((text) => parseSpiffeIdPattern(text)),
      keys: value.keys.map((text) => parseKeyPattern(text)),
      until,
    }));
    return { links: this.links(now), retired };
  }

  #rows<T>(counter: string, now: number): { readonly value: T; readonly until: number }[] {
    return this.#store
      .sql('SELECT subject, used FROM limit_budget WHERE counter = ? AND used > ?')
      .all(counter, now)
      .map((row) => ({ value: JSON.parse(String(row['subject'])), until: Number(row['used']) }));
  }
}
