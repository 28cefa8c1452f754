/** Reads the alarms from a broker's status, and gives the verdict that `status` and the console share. */

import { inPlainWords } from '../../audit/tlog/reconciled/record.ts';
import { stepText } from '../../common/alarms/remedy-text.ts';
import type { Alarm__Output as Alarm } from '../../proto/gen/lastmile/v1/Alarm.ts';
import type { GetStatusResponse__Output as Status } from '../../proto/gen/lastmile/v1/GetStatusResponse.ts';

export interface AlarmGroup extends Alarm {
  readonly count: number;
}

/** Worst first. Brokers up to release 0.6.0 send only texts, so each of those counts as needing a person. */
export function alarmsIn({ alarms, warnings }: Pick<Status, 'alarms' | 'warnings'>): Alarm[] {
  if (alarms.length > 0) return alarms.map(withEveryField);
  return warnings.map((warning) => ({
    id: '',
    severity: 'warning',
    about: [],
    summary: inPlainWords(warning),
    remedy: [],
    needsPerson: true,
    accepted: '',
  }));
}

/** A decoded message loses its unset fields in a spread, and its empty lists in JSON. */
function withEveryField({ id, severity, about, summary, remedy, needsPerson, accepted }: Alarm): Alarm {
  return { id, severity, about, summary, remedy, needsPerson, accepted };
}

export function isHealthy(status: Status): boolean {
  return status.state === 'serving' && !alarmsIn(status).some(({ needsPerson }) => needsPerson);
}

/** Returns a sentence without its final period. */
export function healthText(status: Status): string {
  const needed = neededText(alarmsIn(status));
  if (isHealthy(status)) return `Healthy: ${needed}`;
  if (status.state === 'serving') return needed;
  return alarmsIn(status).some(({ needsPerson }) => needsPerson) ? `Not serving: ${needed}` : 'Not serving';
}

export function neededText(alarms: readonly Alarm[]): string {
  const { length } = alarms.filter(({ needsPerson }) => needsPerson);
  if (length === 0) return 'no alarm needs a person';
  return length === 1 ? '1 alarm needs a person' : `${length} alarms need a person`;
}

/** Joins the alarms that would read the same. An accepted risk shows its reason instead of its summary. */
export function groupAlarms(alarms: readonly Alarm[]): AlarmGroup[] {
  const groups = new Map<string, AlarmGroup>();
  for (const one of alarms) {
    const key = JSON.stringify([one.id, one.needsPerson, one.accepted || one.summary]);
    const { about = [], remedy = [], count = 0 } = groups.get(key) ?? {};
    const known = new Set(remedy.map(stepText));
    groups.set(key, {
      ...one,
      about: [...new Set([...about, ...one.about])],
      remedy: [...remedy, ...one.remedy.filter((step) => !known.has(stepText(step)))],
      count: count + 1,
    });
  }
  return [...groups.values()];
}

export function acceptedText({ id, about, accepted }: Alarm): string {
  return about.length === 0 ? `${id}: ${accepted}` : `${id} (${about.join(', ')}): ${accepted}`;
}
