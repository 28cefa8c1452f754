/** Warns before a key pool is empty. */

import type { PolicySet } from '../../../policy/decision.ts';
import { type CommandLine, lastmileLine, withOptions } from '../../base/command-hint.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { KeyPools, PoolSummary } from '../../keys/pools/key-pools.ts';
import { listed } from './listed.ts';

/** A new DNSSEC zone takes two keys at once. */
const MIN_UNUSED = 3;
/** A pool that serves many zones or CAs drains faster. */
const CLAIMED_PER_UNUSED = 10;
const SHOWN_POOLS = 5;

interface LowPool extends PoolSummary {
  readonly unused: number;
  readonly needed: number;
}

/** Omits the pools from which no rule lets anyone claim. */
export function lowKeyPools(
  pools: Pick<KeyPools, 'summaries'>,
  policy: Pick<PolicySet, 'isClaimable'>,
): readonly LowPool[] {
  return pools
    .summaries()
    .map((summary) => {
      const count = (wanted: string): number => summary.keys.filter(({ state }) => state === wanted).length;
      const needed = Math.max(MIN_UNUSED, Math.ceil(count('claimed') / CLAIMED_PER_UNUSED));
      return { ...summary, unused: count('unclaimed'), needed };
    })
    .filter(({ unused, needed }) => unused < needed)
    .filter(({ keys }) => policy.isClaimable(keys.at(-1)?.key ?? ''));
}

export function lowKeyPoolAlarms(low: readonly LowPool[], catalog: Pick<KeyCatalog, 'versions'>): Alarm[] {
  const found = low.slice(0, SHOWN_POOLS).map((one) => {
    const left = one.unused === 1 ? `1 unused ${one.type} key` : `${one.unused} unused ${one.type} keys`;
    const summary = `the key pool ${one.pool} has ${left}, and programs cannot generate keys once it is empty`;
    const command = fillCommand(one, catalog);
    return alarm('key-pool-low', {
      about: [one.pool],
      summary,
      remedy: [{ command }],
    });
  });
  const next = low[SHOWN_POOLS];
  if (next === undefined) return found;
  const about = low.slice(SHOWN_POOLS).map(({ pool }) => pool);
  const others = alarm('key-pool-low', {
    about,
    summary: `other key pools are low too: ${listed(about)}`,
    remedy: [
      { command: fillCommand(next, catalog) },
      { command: lastmileLine`keys pool list`, note: 'list the rest' },
    ],
  });
  return [...found, others];
}

/** Repeats the settings of the pool's newest key. */
function fillCommand(
  { pool, type, keys, needed }: LowPool,
  catalog: Pick<KeyCatalog, 'versions'>,
): CommandLine {
  const newest = keys.flatMap(({ key }) => catalog.versions(key)).at(-1);
  return withOptions(lastmileLine`keys pool fill ${pool}`, {
    algorithm: newest?.algorithms ?? 'ALGORITHM',
    'modulus-bits': type.startsWith('rsa') ? type.slice('rsa'.length) : undefined,
    size: needed * 3,
  });
}
