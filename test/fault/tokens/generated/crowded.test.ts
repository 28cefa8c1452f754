// @module-tag slow

/** Plays drawn slow-downs of all tokens, on devices that run one, a few or all calls at a time. */

import { expect, it } from 'vitest';
import { drawCrowdedScenario } from './crowded-scenario.ts';
import { MAX_QUIET_LOSS } from './judge-capacity.ts';
import { playSeeds, TIMEOUT_MS } from './seeds.ts';

const FIXED_SEEDS = 36;
/** These have shown faults in the bills, in the limit, in the pace of tests, and in the order of a re-encryption's halves. */
const KNOWN_SEEDS = [76, 85, 145, 207, 369, 434, 439, 449, 462, 490, 529];

it('gives callers most of the remaining capacity, and a quiet workload all that it needs', {
  timeout: TIMEOUT_MS,
}, async () => {
  const { problems, countOf, isFullRun } = await playSeeds(drawCrowdedScenario, FIXED_SEEDS, KNOWN_SEEDS);
  expect(problems).toEqual([]);
  if (!isFullRun) return;
  expect(countOf('lost requests of quiet workloads')).toBeLessThan(
    MAX_QUIET_LOSS * countOf('requests of quiet workloads'),
  );
});
