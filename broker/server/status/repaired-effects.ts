/** Keeps an effect that lingers after its cause was repaired from paging as a cause of its own. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import type { AlarmId } from '../../common/alarms/kinds/table.ts';

/** Concerns only alarms with `seenAt`. Such an alarm returns with its next sighting, if the repair did not help. */
export class RepairedEffects {
  readonly #effects = new Set<AlarmId>();
  /** The `seenAt` of each former effect when its cause was found to have ended. */
  readonly #atRepair = new Map<AlarmId, number>();

  /** @param alarms must have their causes */
  omit(alarms: readonly Alarm[]): Alarm[] {
    const open = new Set(alarms.map(({ id }) => id));
    for (const id of this.#effects) if (!open.has(id)) this.#effects.delete(id);
    return alarms.filter((one) => !this.#isRepaired(one));
  }

  #isRepaired({ id, cause, seenAt }: Alarm): boolean {
    if (seenAt === undefined) return false;
    if (cause !== undefined) {
      this.#effects.add(id);
      return false;
    }
    if (this.#effects.delete(id)) this.#atRepair.set(id, seenAt);
    return seenAt <= (this.#atRepair.get(id) ?? Number.NEGATIVE_INFINITY);
  }
}
