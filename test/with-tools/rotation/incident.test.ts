// @module-tag slow

import { expect, it } from 'vitest';
import { incident } from '../../demos/rotation/incident.ts';
import { faultsOf } from '../../demos/rotation/table.ts';

/** `npm run drill:incident` runs the same drill and prints its timings. */
it('freezes a stolen identity and replaces its keys without affecting other workloads', async () => {
  const { steps, rows, stolen, told } = await incident();
  expect(steps.map(({ what }) => what)).toEqual([
    'the thief is refused: CREDENTIAL_FROZEN',
    'the keys make nothing more, and others are in their place',
    'what the thief minted is refused by a verifier',
    'it is known what was made with the stolen SVID',
  ]);
  expect(told).toBe(stolen);
  expect(faultsOf(rows)).toEqual([]);
  for (const { item, requests } of rows) expect(requests, item).toBeGreaterThan(10);
});
