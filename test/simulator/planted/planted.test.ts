// @module-tag long
// @module-tag alone
/** Shows each planted bug's harm with its own scenario, and that fixed seeds catch enough of them without it. */

import { availableParallelism } from 'node:os';
import { expect, it } from 'vitest';
import { replays, simulate } from '../simulate.ts';
import { CATALOGUE } from './catalogue.ts';
import { huntEach, TARGET_SHARE } from './hunt.ts';

const BUGS = Object.entries(CATALOGUE);
/** About three minutes' worth. */
const SEEDS = 60;
const remainingSeeds = ({ runs }) => (runs < SEEDS ? ['--seeds', `${runs + 1}-${SEEDS}`] : undefined);

it('passes every scenario without its bug', async () => {
  const { failures } = await simulate(replays(BUGS.map(([, { scenario }]) => scenario)));
  expect(failures).toEqual([]);
}, 600_000);

it.each(BUGS)(
  'shows the harm of %s',
  async (name, { scenario }) => {
    const { failures } = await simulate(replays([scenario]), name);
    expect(failures).not.toEqual([]);
  },
  120_000,
);

it('catches the required share of the bugs with seeds alone', async () => {
  const missed = [];
  await huntEach(Object.keys(CATALOGUE), remainingSeeds, availableParallelism(), ({ bug, failure }) => {
    if (failure === undefined) missed.push(bug);
  });
  expect(1 - missed.length / BUGS.length, `missed: ${missed}`).toBeGreaterThanOrEqual(TARGET_SHARE);
}, 7_200_000);
