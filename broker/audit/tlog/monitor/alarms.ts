/** What a monitor raises, and for how long. */

import { TlogError } from '../hash.ts';

/** These have happened for good: they stand until somebody acknowledges them. The others end with their cause. */
const LASTING = ['omission', 'misdated', 'fork', 'roll-back'] as const;
const MAX_OF_A_KIND = 20;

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

/** A monitor reads on past an omission or a misdated entry and never finds it again: a harmless one must not stand for the next. */
export function isSameAlarm(one: Alarm, other: Alarm): boolean {
  const isPassed = one.kind === 'omission' || one.kind === 'misdated';
  return one.kind === other.kind && (!isPassed || one.message === other.message);
}

/** Of too many of one kind, the first ones and the newest are kept. */
export function withAlarm(alarms: readonly Alarm[], alarm: Alarm): readonly Alarm[] {
  if (alarms.some((other) => isSameAlarm(alarm, other))) return alarms;
  const dropped = alarms.filter(({ kind }) => kind === alarm.kind)[MAX_OF_A_KIND - 1];
  return [...alarms.filter((other) => other !== dropped), alarm];
}

export function kindsOf(alarms: readonly Alarm[]): Alarm['kind'][] {
  return [...new Set(alarms.map(({ kind }) => kind))];
}

/** Ends a check with that alarm. */
export class AlarmError extends TlogError {
  readonly alarm: Alarm;

  constructor(alarm: Alarm) {
    super(alarm.message);
    this.alarm = alarm;
  }
}
