import { expect, it } from 'vitest';
import { abilitiesAt } from './past-keys.ts';

it("does not call a review incomplete for the broker's own keys, which no workload can use", async () => {
  const today = ['lastmile/log', 'orders/jwt'].map((key) => ({
    key,
    operation: 'sign',
    algorithms: ['ES256'],
  }));
  const evidence = {
    at: '2026-03-01T00:00:00.000Z',
    wholeSince: '',
    isWholeUntilNow: false,
    earlierGaps: [],
  };
  const { unknowns } = await abilitiesAt([], today, evidence);
  expect(JSON.stringify(unknowns)).toContain('shown as usable: orders/jwt');
  expect(JSON.stringify(unknowns)).not.toContain('lastmile/log');
});
