/** What a monitor raises, and for how long. */

import { TlogError } from '../hash.ts';

/** These have happened for good: they stand until somebody acknowledges them. The others end with their cause. */
const LASTING = ['omission', 'fork', 'roll-back'] as const;

export interface Alarm {
  readonly kind: (typeof LASTING)[number] | 'silent' | 'unwitnessed' | 'missing' | 'unverified' | 'unlisted';
  /** May quote the log, which is hostile to terminals. */
  readonly message: string;
  /** The signed notes that show it to a third party. */
  readonly checkpoints?: readonly string[];
}

export function isLasting({ kind }: Alarm): boolean {
  return (LASTING as readonly string[]).includes(kind);
}

/** Ends a check with that alarm. */
export class AlarmError extends TlogError {
  readonly alarm: Alarm;

  constructor(alarm: Alarm) {
    super(alarm.message);
    this.alarm = alarm;
  }
}
