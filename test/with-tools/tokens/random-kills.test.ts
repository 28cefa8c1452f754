// @module-tag slow

import { afterEach, expect, it } from 'vitest';
import { randomFrom, SEED } from '../../fakes/runner/seed.ts';
import { becomes, FaultyTokens } from '../../fault/tokens/harness.ts';

const nextRandom = randomFrom(SEED);

/**
 * Workers are killed at arbitrary points: between calls, during a call, or during login or key self-tests.
 * test/fault/tokens/ kills them fewer times, but always at the worst point, during a call.
 */

const KILLS = 100;
/** A worker starts in less than this, so only some kills hit during startup. */
const UP_TO_MS = 400;

let all: FaultyTokens | undefined;
afterEach(() => all?.close());

it(`no request fails while one of two workers is killed ${KILLS} times at random`, async () => {
  all = await FaultyTokens.start();
  const { tokens, keys } = all;
  const [{ adapter }] = tokens as [(typeof tokens)[number]];
  let isOver = false;
  let kills = 0;
  let killedStarting = 0;
  const act = async (): Promise<void> => {
    for (; kills < KILLS; kills += 1) {
      // This delay only randomises the kill time. It does not wait for any work.
      await new Promise((resolve) => setTimeout(resolve, nextRandom() * UP_TO_MS));
      await becomes(adapter, ({ worker }) => worker !== undefined);
      const { pid } = adapter.worker!;
      if (adapter.state !== 'ready') killedStarting += 1;
      process.kill(pid, 'SIGKILL');
      await becomes(adapter, ({ worker }) => worker?.pid !== pid);
      // Let every second worker become ready, or restart backoff would soon dominate the test.
      if (kills % 2 === 0) await becomes(adapter, ({ state }) => state === 'ready', 60_000);
    }
  };
  const acting = act().finally(() => {
    isOver = true;
  });
  const outcomes = await all.load(12, () => isOver, 5000);
  await acting;
  expect(all.findings(outcomes)).toEqual([]);
  expect(outcomes.flatMap(({ failure }) => failure?.reason ?? [])).toEqual([]);
  expect(killedStarting).toBeGreaterThan(0);
  await becomes(adapter, ({ state }) => state === 'ready', 60_000);
  await keys.settled();
  await all.recovered();
  expect(adapter.worker!.restarts).toBeGreaterThanOrEqual(KILLS);
}, 600_000);
