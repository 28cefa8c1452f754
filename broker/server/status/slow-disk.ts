/** Notices an audit disk whose writes succeed, but so slowly that requests miss their deadlines. */

import type { Sequencer } from '../../audit/sequencer.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { LastingShortage } from '../../common/alarms/lasting-shortage.ts';
import type { Log } from '../../common/telemetry/log.ts';

/**
 * Most samples see a write that is this old once writes take twice as long. A request waits for up to two writes, so
 * the alarm begins before the default deadline of five seconds is missed.
 */
const OVERDUE_MS = 1000;
const SUMMARY = 'audit log: its disk repeatedly takes seconds for one write, and every key use waits for it';

export class SlowDiskWatch {
  readonly #audit: Pick<Sequencer, 'writingMs' | 'failure'>;
  readonly #slowness: LastingShortage<'speed'>;

  constructor(audit: Pick<Sequencer, 'writingMs' | 'failure'>, log: Log) {
    this.#audit = audit;
    this.#slowness = new LastingShortage((slowness) => {
      if (slowness === undefined) log('info', 'audit log: its disk is quick again');
      else log('error', SUMMARY);
    });
  }

  /** Call every `SAMPLE_MS`. */
  sample(): void {
    const isOverdue = this.#audit.writingMs >= OVERDUE_MS;
    this.#slowness.sample(isOverdue ? { of: 'speed', limit: undefined } : undefined);
  }

  /** A write that has timed out raises the same alarm itself, but only until it ends. This one covers the gaps. */
  alarms(): Alarm[] {
    if (this.#slowness.current === undefined) return [];
    if (this.#audit.failure !== undefined) return [];
    const remedy = [{ page: 'docs/runbooks/disk-full.md#a-slow-disk', note: 'relieve the disk' }] as const;
    return [alarm('log-unwritable', { summary: SUMMARY, remedy })];
  }
}
