/** Callers who try at every broker what must be refused. Only such a request shows that something was forgotten. */

import { flipped } from '../../fakes/tokens/fake-token-crypto.ts';
import type { Host } from '../deployment/host.ts';
import { idOf } from '../deployment/policy.ts';
import { DAILY, GUARDED, HOURLY_MAX, isLeased, KEYS, LIFETIME, SPENDERS } from '../model/terms.ts';
import type { World } from '../world.ts';
import { type Actions, action } from './action.ts';
import { produce, readEachVersion, readingOf, signJwt } from './data.ts';
import { race, retryOf, signing } from './spending.ts';

const OPERATIONS = { [KEYS.data]: 'encrypt', [KEYS.mac]: 'mac', [KEYS.code]: 'sign' };
/** Enough calls to exceed each limit, if an earlier call was forgotten. */
const CALLS = { ...DAILY, ...LIFETIME, ...HOURLY_MAX };

function useKey(world: World, host: Host, key: string, version = 0): Promise<boolean> {
  return key === KEYS.jwt ? signJwt(world, host, version) : produce(world, host, OPERATIONS[key], version);
}

export async function tryRestricted(world: World, host: Host): Promise<void> {
  const { restrictions } = world.model;
  const applies = (name: string) => restrictions.appliesAt(name, host.name);
  const usedKeys = [...Object.keys(OPERATIONS), KEYS.jwt];
  for (const { name, version, state } of usedKeys.flatMap((key) => host.versions(key))) {
    if (state === 'destroy-scheduled') world.model.holdings.checkScheduled(`${name}@${version}`, host.name);
  }
  for (const verb of ['suspend', 'deactivate', 'compromise']) {
    for (const name of restrictions.subjects(verb).slice(-3)) {
      const [key, version] = name.split('@');
      if (applies(`${verb} ${name}`) && usedKeys.includes(key))
        await useKey(world, host, key, Number(version));
    }
  }
  // A refused read would hold a destruction, and so hide whether it waits its time.
  await readEachVersion(world, host, ({ key, version }) => !applies(`destroy ${key}@${version}`));
  if (applies(`freeze key ${KEYS.data}`)) await useKey(world, host, KEYS.data);
  await Promise.all([1, 2].map(() => useKey(world, host, KEYS.code)));
  const frozen = applies(`freeze workload ${idOf('nightly')}`) ? ['nightly'] : [];
  const requests = [...frozen, 'contractor', 'office', 'night-shift'].map((workload) => signing(workload));
  requests.push({ ...signing('checkout'), key: KEYS.shop });
  await world.requestAtOnce(requests.map((request) => [host, request]));
}

export const PROBES: Actions = {
  'try-restricted': action(3, async ({ world }) => {
    for (const host of world.deployment.running) await tryRestricted(world, host);
    return world.deployment.running.length > 0;
  }),

  /** Repeats each spending workload's last request as new ones. */
  'spend-again': action(2, async (turn) => {
    const { uses, spends } = turn.world.model;
    const spending = uses.filter(
      ({ workload, operation }) => SPENDERS.includes(workload) || operation === 'claim-key',
    );
    const repeatable = spending.filter(
      (use) => use.operation !== 'encrypt' && !use.deserves?.includes('REQUEST_INVALID'),
    );
    const latest = new Map(repeatable.map((use) => [use.workload, use]));
    for (const use of latest.values()) {
      const { workload, order } = use;
      if (GUARDED.includes(workload) && order <= spends.guardsResumedAt) continue;
      const most = CALLS[workload] ?? 3;
      const count = isLeased(workload) ? turn.pick([6, 6, most]) : most;
      await race(turn, count, retryOf(use));
    }
    return latest.size > 0;
  }),

  /** Presents an altered item, and presents a real one as a workload that has no rule for it. */
  forge: action(0.5, async ({ world, host, pick }) => {
    const item = pick(world.model.holdings.items);
    if (item === undefined) return false;
    await world.request(host, { ...readingOf(item), workload: 'office', deserves: ['POLICY_DENIED'] });
    const altered = readingOf({ ...item, bytes: flipped(item.bytes) });
    await world.request(host, {
      ...altered,
      deserves: ['CIPHERTEXT_REJECTED', 'REQUEST_INVALID', 'not valid'],
    });
    return true;
  }),
};
