/** A version of the encryption key is stolen, while a job goes on rewrapping data keys. */

import { KEYS } from '../model/terms.ts';
import { type Actions, action, type Turn } from './action.ts';
import { isDataKey, produce, rewrap } from './data.ts';

function rotate({ world, host }: Turn): Promise<boolean> {
  return world.change(host, `keys rotate ${KEYS.data} --overlap 0 --keep 0 --no-wait`);
}

/** Sends the latest data keys to any member. */
async function rewrapDataKeys({ world, host, pick }: Turn): Promise<void> {
  const items = world.model.holdings.of(KEYS.data).filter((item) => isDataKey(item) && !item.isLeftBehind);
  for (const item of items.slice(-3)) await rewrap(world, pick(world.deployment.running) ?? host, item);
}

export const THEFT: Actions = {
  /** The stolen version's data key may be rewrapped before the theft is reported. */
  'report-theft': action(1, async (turn) => {
    const { world, host, pick } = turn;
    if (!(await produce(world, host, 'generate-data-key'))) return false;
    const stolen = world.model.holdings.of(KEYS.data).at(-1).version;
    if (pick([true, false]) && (await rotate(turn))) await rewrapDataKeys(turn);
    const isReported = await world.change(host, `keys compromise ${KEYS.data}@${stolen} --still-decrypt`);
    await rewrapDataKeys(turn);
    return isReported;
  }),

  /** After a rotation, the old data keys stay where they are, and new ones can be rewrapped. */
  'recover-from-theft': action(1, async (turn) => {
    const { world, host } = turn;
    const { model } = world;
    const newest = host.versions(KEYS.data).at(-1)?.version;
    if (!(await rotate(turn))) return false;
    await rewrapDataKeys(turn);
    if (!(await produce(world, host, 'generate-data-key'))) return false;
    const fresh = model.holdings.of(KEYS.data).at(-1);
    if (await rewrap(world, host, fresh)) return true;
    // A wrong clock can date the report after every version so far.
    const mustBeSafe = fresh.version > newest && model.clocks.wrongUntil === 0;
    if (mustBeSafe && model.uses.at(-1).refusal.metadata?.cause === 'data-key-exposed')
      model.verdicts.violation('refused', `${host.name} does not rewrap a data key from after the theft`);
    return false;
  }),
};
