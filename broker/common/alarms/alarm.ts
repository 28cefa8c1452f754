/** Defines the record from which `status`, the metrics, the console and the posture report derive every alarm. */

import type { Remedy } from '../../base/remedy.ts';
import { SEVERITIES, type Severity } from './kinds/kind.ts';
import { ALARM_KINDS, type AlarmId } from './kinds/table.ts';
import { stepText } from './remedy-text.ts';

export interface Alarm {
  readonly id: AlarmId;
  readonly severity: Severity;
  /** The names of what it is about, as commands take them. Empty if it is about the broker itself. */
  readonly about: readonly string[];
  /** One sentence that says what is wrong and what follows from it. It has no advice and no final period. */
  readonly summary: string;
  readonly remedy: Remedy;
  /** How many things it stands for, if a metric counts them and `about` does not list each. */
  readonly count?: number;
  /** The reason for which the configuration accepts this standing risk. */
  readonly accepted?: string;
  /** For `token-marked`: the operations that a restarted broker must test again. */
  readonly marks?: readonly StoredMark[];
  /** What else its effects know it by, such as the token of an alarm about key versions. */
  readonly place?: string;
  /** It is an effect if each of these has an alarm. `causes.ts` has the explanations that need only the ID and `about`. */
  readonly follows?: readonly Suspect[];
  /** It is also an effect of the first of these that has an alarm. */
  readonly followsAny?: readonly Suspect[];
  /** The other member at which it happens, and which has its own alarm unless it is down. */
  readonly member?: string;
  /** For an alarm that lingers after its last sign: the monotonic time of that sign. */
  readonly seenAt?: number;
  /** How long such signs go on after a repair. */
  readonly settleMs?: number;
  /** The alarm that explains it. Only `withCauses` sets this. */
  readonly cause?: Pick<Alarm, 'id' | 'about'>;
}

/** Matches an alarm that has one of the IDs, and the name in its `about` or as its `place`. */
export interface Suspect {
  readonly ids: readonly AlarmId[];
  readonly name?: string | undefined;
}

export interface StoredMark {
  readonly key: string;
  readonly version: number;
  readonly call: 'sign' | 'mac' | 'encrypt' | 'decrypt';
  readonly algorithm: string;
  readonly why: string;
}

interface AlarmFacts extends Pick<Alarm, 'summary' | 'remedy'>, Partial<Pick<Alarm, 'about'>> {
  readonly place?: Alarm['place'] | undefined;
  readonly follows?: Alarm['follows'] | undefined;
  readonly member?: Alarm['member'] | undefined;
}

export function alarm(id: AlarmId, facts: AlarmFacts): Alarm {
  const { about = [], summary, remedy, place, follows, member } = facts;
  const links = { ...(place && { place }), ...(follows && { follows }), ...(member && { member }) };
  return { id, severity: ALARM_KINDS[id].severity, about, summary, remedy, ...links };
}

export function needsPerson({ severity, accepted }: Alarm): boolean {
  return severity !== 'info' && accepted === undefined;
}

/** Sorts by severity, with accepted risks last. Alarms of one severity keep their order. */
export function worstFirst(alarms: readonly Alarm[]): Alarm[] {
  return alarms.toSorted((a, b) => rankOf(a) - rankOf(b));
}

function rankOf({ severity, accepted }: Alarm): number {
  return accepted === undefined ? SEVERITIES.indexOf(severity) : SEVERITIES.length;
}

/** Returns the summary and the remedy in one line, for answers and messages that have only a text. */
export function alarmText({ summary, remedy }: Alarm): string {
  return [summary, ...remedy.map(stepText)].join('; ');
}

/** Returns the texts for a `warnings` field. */
export function warningsOf(alarms: readonly Alarm[]): string[] {
  return [...new Set(alarms.map(alarmText))];
}
