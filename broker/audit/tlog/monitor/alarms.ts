/** Defines the alarms that a log monitor raises and how long they last. */

import { TlogError } from '../hash.ts';

/** These record past events and stay until an operator acknowledges them. Other alarms clear with their cause. */
const PERSISTENT_KINDS = ['omission', 'misdated', 'fork', 'roll-back'] as const;
const MAX_PER_KIND = 20;

export interface Alarm {
  readonly kind:
    | (typeof PERSISTENT_KINDS)[number]
    | 'silent'
    | 'unwitnessed'
    | 'missing'
    | 'unverified'
    | 'unlisted';
  /** May quote untrusted log content, so escape it for terminals. */
  readonly message: string;
  /** The signed checkpoints that prove the alarm to a third party. */
  readonly checkpoints?: readonly string[];
}

export function isPersistentAlarm({ kind }: Alarm): boolean {
  return (PERSISTENT_KINDS as readonly string[]).includes(kind);
}

/** Omission and misdating alarms are found only once, so compare messages too, or a harmless one masks the next. */
export function isSameAlarm(one: Alarm, other: Alarm): boolean {
  const isPassed = one.kind === 'omission' || one.kind === 'misdated';
  return one.kind === other.kind && (!isPassed || one.message === other.message);
}

/** Adds an alarm unless it is a duplicate. Above the limit for its kind, keeps the oldest alarms and the newest one. */
export function withAlarm(alarms: readonly Alarm[], alarm: Alarm): readonly Alarm[] {
  if (alarms.some((other) => isSameAlarm(alarm, other))) return alarms;
  const dropped = alarms.filter(({ kind }) => kind === alarm.kind)[MAX_PER_KIND - 1];
  return [...alarms.filter((other) => other !== dropped), alarm];
}

export function kindsOf(alarms: readonly Alarm[]): Alarm['kind'][] {
  return [...new Set(alarms.map(({ kind }) => kind))];
}

/** Aborts a check and raises `alarm`. */
export class AlarmError extends TlogError {
  readonly alarm: Alarm;

  constructor(alarm: Alarm) {
    super(alarm.message);
    this.alarm = alarm;
  }
}
