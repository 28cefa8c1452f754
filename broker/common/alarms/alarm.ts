/** Defines the record from which `status`, the metrics, the console and the posture report derive every alarm. */

import { SEVERITIES, type Severity } from './kinds/kind.ts';
import { ALARM_KINDS, type AlarmId } from './kinds/table.ts';
import type { Remedy } from './remedy.ts';

export interface Alarm {
  readonly id: AlarmId;
  readonly severity: Severity;
  /** The names of what it is about, as commands take them. Empty if it is about the broker itself. */
  readonly about: readonly string[];
  /** One sentence that says what is wrong and what follows from it. It has no advice and no final period. */
  readonly summary: string;
  readonly remedy: Remedy;
  /** Its text in `warnings`, which programs match. Several alarms may share one. Empty if it has none. */
  readonly warning: string;
  /** The `warning` of another record about the same cause, which was folded into this one. */
  readonly foldedWarning?: string;
  /** How many things it stands for, if a metric counts them and `about` does not list each. */
  readonly count?: number;
  /** The reason for which the configuration accepts this standing risk. */
  readonly accepted?: string;
  /** For `token-marked`: the operations that a restarted broker must test again. */
  readonly marks?: readonly StoredMark[];
}

export interface StoredMark {
  readonly key: string;
  readonly version: number;
  readonly call: 'sign' | 'mac' | 'encrypt' | 'decrypt';
  readonly algorithm: string;
  readonly why: string;
}

type AlarmFacts = Pick<Alarm, 'summary' | 'remedy'> & Partial<Pick<Alarm, 'about' | 'warning'>>;

export function alarm(id: AlarmId, { about = [], summary, remedy, warning = summary }: AlarmFacts): Alarm {
  return { id, severity: ALARM_KINDS[id].severity, about, summary, remedy, warning };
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

/** Returns the texts for a `warnings` field or the operational log. */
export function warningsOf(alarms: readonly Alarm[]): string[] {
  const all = alarms.flatMap(({ warning, foldedWarning = '' }) => [foldedWarning, warning]);
  return [...new Set(all)].filter((warning) => warning !== '');
}
