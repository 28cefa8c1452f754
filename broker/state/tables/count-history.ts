/**
 * Stores which counters keep the counts of which others, and the counts that rules gave up. Each is a row among the
 * budgets, whose amount is its expiry, so every release replicates it, backs it up and never lowers it.
 */

import type { CountHistory, CountLink, RetiredCount } from '../../../policy/load/counts.ts';
import { type Pattern, parseKeyPattern, parseSpiffeIdPattern } from '../../../policy/rule/pattern.ts';
import type { StateStore } from '../sqlite/database.ts';
import type { BudgetUse } from './budget-rows.ts';
import { FreezeRows } from './freeze-rows.ts';

const LINKS = '/links';
const RETIRED = '/retired';
/** Sorts after the JSON punctuation that follows a prefix. */
const AFTER_ALL = '~';

interface Row<T> {
  readonly value: T;
  readonly until: number;
}

type StoredLink = readonly [to: string, from: string];
type StoredCount = Omit<RetiredCount, 'workloads' | 'keys' | 'until'> &
  Record<'workloads' | 'keys', readonly string[]>;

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

/** Reads the local state or replica. Links that have expired at `now`, in Unix milliseconds, are left out. */
export class CountHistoryRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  links(now: number): CountLink[] {
    return this.#rows<StoredLink>(LINKS, now, '').map(linkOf);
  }

  /** Returns the links to one count, including expired ones. It reads no other row. */
  linksTo(id: string): CountLink[] {
    return this.#rows<StoredLink>(LINKS, 0, `[${JSON.stringify(id)},`).map(linkOf);
  }

  history(now: number): CountHistory {
    // Many rows share a pattern, and a shared object is copied only once to the thread that reads the policy.
    const workloads = new Map<string, Pattern>();
    const keys = new Map<string, Pattern>();
    const retired = this.#rows<StoredCount>(RETIRED, 0, '').map(({ value, until }) => ({
      ...value,
      workloads: value.workloads.map((text) => workloads.getOrInsertComputed(text, parseSpiffeIdPattern)),
      keys: value.keys.map((text) => keys.getOrInsertComputed(text, parseKeyPattern)),
      until,
    }));
    const frozen = new FreezeRows(this.#store).all().filter(({ kind }) => kind === 'rule');
    return { links: this.links(now), retired, frozenRules: frozen.map(({ subject }) => subject) };
  }

  #rows<T>(counter: string, now: number, prefix: string): Row<T>[] {
    return this.#store
      .sql(
        'SELECT subject, used FROM limit_budget WHERE counter = ? AND subject >= ? AND subject < ? AND used > ?',
      )
      .all(counter, prefix, prefix + AFTER_ALL, now)
      .map((row) => ({ value: JSON.parse(String(row['subject'])), until: Number(row['used']) }));
  }
}

function linkOf({ value: [to, from], until }: Row<StoredLink>): CountLink {
  return { to, from, until };
}
