// @module-tag long
// @module-tag alone
/** Shows each planted bug's harm with its own scenario, and that fixed seeds catch enough of them without it. */

import { availableParallelism } from 'node:os';
import { expect, it } from 'vitest';
import { replays, simulate } from '../simulate.ts';
import { CATALOGUE } from './catalogue.ts';
import { huntEach, TARGET_SHARE } from './hunt.ts';

const BUGS = Object.entries(CATALOGUE);
/** About three minutes' worth of seeds for each bug. Rounds leave the costliest bugs until last, when they may not be needed. */
const ROUNDS = [
  { first: 1, last: 15 },
  { first: 16, last: 30 },
  { first: 31, last: 45 },
  { first: 46, last: 60 },
];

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
  const missed = new Set(Object.keys(CATALOGUE));
  const share = () => 1 - missed.size / BUGS.length;
  for (const { first, last } of ROUNDS) {
    const remainingSeeds = ({ runs }) => {
      if (share() >= TARGET_SHARE || first + runs > last) return undefined;
      return ['--seeds', `${first + runs}-${last}`];
    };
    await huntEach([...missed], remainingSeeds, availableParallelism(), ({ bug, failure }) => {
      if (failure !== undefined) missed.delete(bug);
    });
  }
  expect(share(), `missed: ${[...missed]}`).toBeGreaterThanOrEqual(TARGET_SHARE);
}, 7_200_000);
