// @module-tag slow
/** Runs each planted bug's scenario, which must fail with the bug and pass without it. */

import { expect, it } from 'vitest';
import { replays, simulate } from '../simulate.ts';
import { CATALOGUE } from './catalogue.ts';

const BUGS = Object.entries(CATALOGUE);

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
