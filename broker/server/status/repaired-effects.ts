/** Keeps an effect that lingers after its cause was repaired from paging as a cause of its own. */

import type { Alarm } from '../../common/alarms/alarm.ts';

/** Concerns only alarms with `seenAt`. Such an alarm returns with its next sighting, if the repair did not help. */
export class RepairedEffects {
  readonly #effects = new Set<string>();
  /** For each former effect, the latest `seenAt` that its ended cause still explains. */
  readonly #atRepair = new Map<string, number>();

  /** @param alarms must have their causes */
  omit(alarms: readonly Alarm[]): Alarm[] {
    const open = new Set(alarms.map(nameOf));
    for (const name of this.#effects) if (!open.has(name)) this.#effects.delete(name);
    return alarms.filter((one) => !this.#isRepaired(one));
  }

  #isRepaired(alarm: Alarm): boolean {
    const { cause, seenAt, settleMs = 0 } = alarm;
    if (seenAt === undefined) return false;
    const name = nameOf(alarm);
    if (cause !== undefined) {
      this.#effects.add(name);
      return false;
    }
    if (this.#effects.delete(name)) this.#atRepair.set(name, seenAt + settleMs);
    return seenAt <= (this.#atRepair.get(name) ?? Number.NEGATIVE_INFINITY);
  }
}

function nameOf({ id, place = '' }: Alarm): string {
  return `${id} ${place}`;
}
