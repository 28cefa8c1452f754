/** Tells a broker what its own audit log lacks. */

import { widestGaps } from '../query/accepted-gaps.ts';
import { logStartOf } from '../query/log-start.ts';
import type { AcceptedGap, LogQueries, LogStart, Period } from '../query/queries.ts';
import { gapsIn, WITH_ALSO } from './log-gaps.ts';
import type { Gap } from './verdict.ts';

interface OwnLog {
  readonly origin: string;
  queries(): LogQueries;
}

/** Ignores the caller's scope, because every role must learn that a response is incomplete. */
export class OwnHistory {
  readonly #log: OwnLog;
  /** `refresh` replaces the object, so that a search that began earlier cannot store its result. */
  #searched: { known?: LogStart } = {};
  #sharedGaps: () => readonly AcceptedGap[] = () => [];
  #uncompared: () => Pick<LogStart, 'uncomparedUntil'> = () => ({});

  constructor(log: OwnLog) {
    this.#log = log;
  }

  /** Returns the parts of `period` that were pruned, lost or left behind by a restore. Other members' logs are not covered. */
  async gaps(period: Period): Promise<Gap[]> {
    return gapsIn(await this.start(), period, WITH_ALSO);
  }

  /** Returns what a response reports, so that its reader finds the same gaps. */
  async start(): Promise<LogStart> {
    const whole = this.#log.queries();
    const searched = this.#searched;
    const start = await logStartOf(whole, await whole.page({}, { before: 0 }), searched.known?.losses);
    searched.known ??= start;
    const acceptedGaps = widestGaps([...(searched.known.acceptedGaps ?? []), ...this.#sharedGaps()]);
    return { ...start, ...this.#uncompared(), origin: this.#log.origin, acceptedGaps };
  }

  /** Call it after appending an entry that records a loss or accepts a gap. */
  refresh(): void {
    this.#searched = {};
  }

  /** Counts the time before now as a gap while `isUncompared` returns true. See `Cluster.isUncompared`. */
  doubtWhile(isUncompared: () => boolean): void {
    const uncomparedUntil = new Date().toISOString();
    this.#uncompared = () => (isUncompared() ? { uncomparedUntil } : {});
  }

  /** Adds a cluster's accepted gaps, because they reach this broker's log a moment after its replica. */
  includeSharedGaps(list: () => readonly AcceptedGap[]): void {
    this.#sharedGaps = list;
  }
}
