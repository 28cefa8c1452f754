import { expect, test, vi } from 'vitest';
import { FakePauses } from '../../../test/fakes/runner/fake-pauses.ts';
import { TrialTiming } from './trial-timing.ts';

function measure(probe: () => void) {
  const token = { state: 'ready', inFlight: 0, probe };
  const sources = {
    keys: { tokens: [token] },
    marks: { isClosed: false },
    fitness: { isFrozen: () => false },
    healthOf: () => ({ usual: { of: () => 10, longestMs: 10 } }),
  };
  return new TrialTiming(sources, token).measure(undefined);
}

test('a pause of the process does not make the test of a token slow', async () => {
  using pauses = new FakePauses();
  expect(await measure(() => pauses.pause(5000))).toMatchObject({ outcome: 'passed', isSlow: false });
  expect(await measure(() => vi.advanceTimersByTime(5000))).toMatchObject({
    outcome: 'passed',
    isSlow: true,
  });
});
