/** Reads the alarms from a broker's status, and gives the verdict that `status` and the console share. */

import { incidentsOf } from '../../common/alarms/causes.ts';
import { type AlarmKind, SEVERITIES } from '../../common/alarms/kinds/kind.ts';
import { ALARM_KINDS } from '../../common/alarms/kinds/table.ts';
import { stepText } from '../../common/alarms/remedy-text.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Alarm__Output } from '../../proto/gen/lastmile/v1/Alarm.ts';
import type { GetStatusResponse__Output as Status } from '../../proto/gen/lastmile/v1/GetStatusResponse.ts';

/** Only an effect has `cause`. */
type Alarm = Omit<Alarm__Output, 'cause'> & { readonly cause?: NonNullable<Alarm__Output['cause']> };

export interface AlarmGroup extends Alarm {
  readonly count: number;
}

/** A cause, with its effects' worst severity. An effect keeps only the steps that help while its cause lasts. */
export interface Cause extends AlarmGroup {
  readonly effects: readonly AlarmGroup[];
}

/** Worst first. @throws CliError if the alarms are missing, because the broker would then seem healthy */
export function alarmsIn({ alarms, warnings }: Pick<Status, 'alarms' | 'warnings'>): Alarm[] {
  if (alarms.length === 0 && warnings.length > 0) {
    throw new CliError(EXIT.failed, `the broker sent warnings without their alarms: ${warnings.join('; ')}`);
  }
  return alarms.map(withEveryField);
}

/** A decoded message loses its unset fields in a spread, and its empty lists in JSON. */
function withEveryField(one: Alarm__Output): Alarm {
  const { id, severity, about, summary, remedy, needsPerson, accepted, cause } = one;
  const link = cause && { cause: { id: cause.id, about: cause.about } };
  return { id, severity, about, summary, remedy, needsPerson, accepted, ...link };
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
  const needed = incidentsOf(alarms).filter(({ cause, effects }) =>
    [cause, ...effects].some((one) => one.needsPerson),
  );
  if (needed.length === 0) return 'no alarm needs a person';
  const effects = needed.flatMap((one) => one.effects).length;
  const [causes, explain] =
    needed.length === 1 ? ['1 alarm needs', 'explains'] : [`${needed.length} alarms need`, 'explain'];
  return effects === 0 ? `${causes} a person` : `${causes} a person, and ${explain} ${effects} more`;
}

/** Worst first, with accepted risks last. */
export function causesIn(status: Pick<Status, 'alarms' | 'warnings'>): Cause[] {
  const causes = incidentsOf(groupAlarms(alarmsIn(status))).map(({ cause, effects, severity }) => ({
    ...cause,
    severity: effects.length === 0 ? cause.severity : severity,
    needsPerson: [cause, ...effects].some(({ needsPerson }) => needsPerson),
    effects: effects.map((effect) => ({ ...effect, remedy: ownSteps(effect, cause) })),
  }));
  return causes.toSorted((a, b) => rankOf(a) - rankOf(b));
}

function rankOf({ severity, accepted }: Alarm): number {
  const levels: readonly string[] = SEVERITIES;
  return accepted === '' ? levels.indexOf(severity) : levels.length;
}

function ownSteps({ id, remedy }: Alarm, cause: Alarm): Alarm['remedy'] {
  const kinds: Readonly<Partial<Record<string, AlarmKind>>> = ALARM_KINDS;
  if (kinds[id]?.hasOwnSteps !== true) return [];
  const known = new Set(cause.remedy.map(stepText));
  return remedy.filter((step) => !known.has(stepText(step)));
}

/** Joins the alarms that would read the same. An accepted risk shows its reason instead of its summary. */
function groupAlarms(alarms: readonly Alarm[]): AlarmGroup[] {
  const groups = new Map<string, AlarmGroup>();
  for (const one of alarms) {
    const key = JSON.stringify([one.id, one.needsPerson, one.accepted || one.summary, one.cause]);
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
