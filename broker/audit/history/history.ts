/** Answers "what happened, and is that all?" from one audit log or many: live, archived, or a copy. */

import {
  areMerged,
  type Interceptor,
  intercepted,
  mergedLog,
  type NamedLog,
  withOrigin,
} from '../query/multi-log.ts';
import type { LogQueries } from '../query/queries.ts';
import { GapSearch, type Reported, type SearchOptions } from './gap-search.ts';
import type { Gap } from './verdict.ts';

/** The checks for each kind of query. Each check is a method of `GapSearch`. */
const CHECKS = {
  /** The present state of the brokers that were selected. */
  'selected-brokers': ['unreached'],
  /** The present state of every broker. */
  'all-brokers': ['unreached', 'peers'],
  /** The entries of the logs that were selected, as with `--control`. */
  'selected-logs': ['starts', 'unreached'],
  /** Entries that were found. They may come from some present members only, but never silently lack a former one. */
  matches: ['starts', 'unreached', 'formerMembers'],
  /** Every entry that the caller's role may read. */
  'visible-entries': ['starts', 'unreached', 'peers', 'members', 'memberCopies'],
  /** Every entry, up to the time when a copy was taken. */
  'all-entries': ['starts', 'unreached', 'peers', 'members', 'memberCopies', 'scope', 'unpublished'],
  /** Every entry, up to the end of the period. */
  report: ['starts', 'unreached', 'copies', 'scope', 'peers', 'members'],
  /** A further period of a report, which already names the gaps that affect every period alike. */
  'other-period': ['starts', 'copies'],
  /** The earlier period that a report compares with, in which the cluster may have had other members. */
  comparison: ['starts', 'copies', 'formerMembers'],
} as const satisfies Record<string, readonly (keyof GapSearch)[]>;

export interface Question extends SearchOptions {
  readonly about: keyof typeof CHECKS;
}

export interface Answer<T> {
  readonly found: T;
  /** `verdictOf` decides whether they make `found` incomplete. */
  readonly gaps: Gap[];
}

/** Lends its logs only to a query whose answer has their gaps. */
export class History<Log extends NamedLog = NamedLog> {
  readonly #logs: readonly Log[];

  constructor(logs: readonly Log[]) {
    this.#logs = logs;
  }

  /** True if entries need their origin: there are several logs, or the client profile has `controls`. */
  get isMerged(): boolean {
    return areMerged(this.#logs);
  }

  /**
   * Runs `read`, and then looks for gaps, because retention may prune meanwhile.
   * @param read receives the logs as one, ordered by time, and each by itself
   * @param question may depend on the result, because "none" needs more logs than a match does
   */
  async ask<T>(
    read: (log: LogQueries, logs: readonly Log[]) => Promise<T>,
    question: Question | ((found: T) => Question),
  ): Promise<Answer<T>> {
    const seen = new Map<string, Reported>();
    const logs = this.#observed(seen);
    const [first] = logs;
    const found = await read(first === undefined || this.isMerged ? mergedLog(logs) : first.log, logs);
    const asked = typeof question === 'function' ? question(found) : question;
    return { found, gaps: await this.gaps({ reported: seen, ...asked }) };
  }

  /** Like `ask`, for an answer that is printed while it is read. `read` ends by returning the question. */
  async *stream<T>(read: (logs: readonly Log[]) => AsyncGenerator<T, Question>): AsyncGenerator<T, Gap[]> {
    const seen = new Map<string, Reported>();
    const asked = yield* read(this.#observed(seen));
    return await this.gaps({ reported: seen, ...asked });
  }

  #observed(seen: Map<string, Reported>): Log[] {
    // The responses report their coverage. That saves a query, which the caller's role may not even allow.
    const observe: Interceptor = async (origin, query) => {
      const response = await query();
      seen.set(origin, { ...response, scoped: response.scoped || seen.get(origin)?.scoped === true });
      return response;
    };
    return this.#logs.map((one) => intercepted(one, observe));
  }

  /** Gathers a report, which asks about several periods and lists the gaps of each. It cites every log by its origin. */
  async report<T extends { readonly gaps: readonly (Gap | string)[] }>(
    gather: (logs: readonly Log[]) => Promise<T>,
  ): Promise<T> {
    return await gather(await Promise.all(this.#logs.map((one) => withOrigin(one))));
  }

  /** Returns the logs' gaps for `question`, with the acceptances that any of them knows. */
  async gaps(question: Question): Promise<Gap[]> {
    const search = new GapSearch(this.#logs, question);
    const gaps: Gap[] = [];
    for (const check of CHECKS[question.about]) gaps.push(...(await search[check]()));
    return gaps;
  }

  /** Returns a history whose queries fail once the time is over. */
  withTimeLimit(milliseconds: number): History<Log> {
    const deadline = performance.now() + milliseconds;
    const inTime: Interceptor = async (_origin, query) => {
      if (performance.now() >= deadline) throw new Error(`it stopped after ${milliseconds / 1000} s`);
      return await query();
    };
    return new History(this.#logs.map((one) => intercepted(one, inTime)));
  }
}
