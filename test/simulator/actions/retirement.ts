/** Services and operators who move their data to a new version, so that the old one can be destroyed. */

import { hasSucceeded } from '../model/outcome.ts';
import { DAY, KEYS, MINUTE, RECENT_READ } from '../model/terms.ts';
import { type Actions, action, type Turn } from './action.ts';
import { produce, read, rewrap } from './data.ts';
import { ROTATED_KEYS } from './keys.ts';
import { adviceIn } from './remedies.ts';

/** Returns the last two deactivated versions of each key. */
function retired({ host }: Turn) {
  const versions = ROTATED_KEYS.flatMap((key) =>
    host
      .versions(key)
      .filter(({ state }) => state === 'deactivated')
      .slice(-2),
  );
  return versions.map(({ name: key, version }) => ({ key, version, name: `${key}@${version}` }));
}

export const MIGRATIONS: Actions = {
  /** Replaces three keys' versions at once. A second host may keep a copy. */
  'replace-version': action(4, async ({ world, host, pick }) => {
    const operations = pick([[], [], ['generate-data-key', 'mac'], ['encrypt', 'encrypt', 'mac']]);
    for (const operation of operations)
      await produce(world, pick(world.deployment.running) ?? host, operation);
    const item = world.model.holdings.of(KEYS.data).at(-1);
    if (item !== undefined && pick([true, false])) world.model.holdings.keep({ ...item });
    const keys = [KEYS.data, KEYS.mac, KEYS.jwt];
    for (const key of keys) await world.change(host, `keys rotate ${key} --overlap 0 --no-wait`);
    await world.pass(MINUTE);
    const replaced = keys.flatMap((key) =>
      host
        .versions(key)
        .filter(({ state }) => state === 'active')
        .slice(0, -1),
    );
    for (const { name, version } of replaced) await world.change(host, `keys deactivate ${name}@${version}`);
    return replaced.length > 0;
  }),

  /** A job behind a load balancer rewraps old ciphertexts. It may repeat one, and may miss one. */
  'rewrap-anywhere': action(4, async ({ world, host, pick }) => {
    const current = (await world.versions(host, KEYS.data)).findLast(
      ({ state }) => state === 'active',
    )?.version;
    const old = world.model.holdings
      .of(KEYS.data)
      .filter((item) => item.version !== current && !item.isLeftBehind);
    const items = [...Map.groupBy(old, ({ bytes }) => bytes).values()]
      .map(([item]) => item)
      .slice(pick([0, 0, 1]));
    if (items.length > 0 && pick([true, false])) {
      items.push({ ...items[0] });
      world.model.holdings.keep(items.at(-1));
    }
    let count = 0;
    for (const item of items) {
      if (await rewrap(world, pick(world.deployment.running), item)) count++;
    }
    return count > 0;
  }),

  /** A host restarts, and reads its old copy or checks an old MAC. */
  'read-old': action(3, async ({ world, host, pick }) => {
    const old = world.model.holdings.items.filter(
      ({ key, isLeftBehind }) => isLeftBehind || key === KEYS.mac,
    );
    const versions = Map.groupBy(old, ({ key, version }) => `${key}@${version}`).values();
    const results = await Promise.all([...versions].map((items) => read(world, host, pick(items))));
    return results.includes(true);
  }),

  'weeks-pass': action(1, async ({ world, pick }) => {
    await world.pass(pick([RECENT_READ - DAY, RECENT_READ + DAY]));
    return true;
  }),

  /** Tries to destroy every deactivated version. The broker must refuse only those that may be needed. */
  'clean-up': action(4, async (turn) => {
    const { world, host } = turn;
    let count = 0;
    for (const version of retired(turn)) {
      const { code, refusal } = await world.command(host, destroyLine(version));
      if (code === 0) count++;
      else if (refusal?.reason === 'CONFLICT') checkNeeded(turn, version, refusal.message);
    }
    return count > 0;
  }),

  /** Follows the advice of a refusal that names a recent read. */
  'accept-reads': action(1, async (turn) => {
    const { world, host } = turn;
    for (const version of retired(turn)) {
      const { printed } = await world.command(host, destroyLine(version));
      const line = adviceIn(printed).find((advice) => advice.includes('--accept-reads'));
      if (line !== undefined) return (await world.command(host, line)).code === 0;
    }
    return false;
  }),
};

/** No count includes MACs, so the operator vouches for them. */
function destroyLine({ key, name }): string {
  return `keys destroy ${name}${key === KEYS.mac ? ' --despite-gaps' : ''} --reason simulated`;
}

function checkNeeded({ world: { model } }: Turn, { key, version, name }, message: string): void {
  const { holdings, situation, clocks, verdicts } = model;
  if (!situation.isHealthy || key === KEYS.jwt || key === KEYS.code) return;
  if (key === KEYS.data && holdings.outstanding(version).length > 0) return;
  const readsSince = (time: number) => holdings.readsSince(time, key, version, hasSucceeded);
  if (readsSince(model.now() - RECENT_READ - MINUTE).length > 0) return;
  if (model.mayHaveGaps) verdicts.excuse('countIsUpperBound');
  else if (clocks.wrongDates > 0) verdicts.excuse('wrongClock');
  else if (clocks.unseenAt >= 0 && readsSince(0).length > 0) verdicts.excuse('unseenTime');
  else verdicts.violation('refused', `nothing needs ${name}, but it cannot be destroyed: ${message}`);
}
