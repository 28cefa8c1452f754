// @module-tag slow

import { expect, it } from 'vitest';
import { soak } from '../demos/soak/soak.ts';
import { SEED } from '../fakes/runner/seed.ts';

/** `npm run soak` does this for ten minutes. */
it('no response is lost, wrong or duplicated while processes are killed under load', async () => {
  const report = await soak({ seconds: 25, inFlight: 32, faultEveryMs: 500, seed: SEED });
  expect(report).toMatchObject({ failed: {}, wrong: [], isLogSound: true });
  expect(report.signatures).toBeGreaterThan(100);
  expect(Object.values(report.faults).reduce((sum, count) => sum + count, 0)).toBeGreaterThan(5);
});
