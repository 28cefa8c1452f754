// @module-tag slow

import { expect, it } from 'vitest';
import { rotateAll } from '../../demos/rotation/rotate-all.ts';
import { faultsOf } from '../../demos/rotation/table.ts';

/** `npm run rotate-all` does this for minutes. */
it('rotates and retires every kind of key under load with no failed request', async () => {
  const { rows, versions, isLogSound } = await rotateAll(1);
  expect(faultsOf(rows)).toEqual([]);
  for (const { item, requests } of rows) expect(requests, item).toBeGreaterThan(10);
  expect(rows.filter(({ item }) => /PyJWT|^all (sig|ans|cip)/.test(item))).toHaveLength(6);
  expect(versions).toMatchObject({
    'payments/jwt': 3,
    'payments/data': 2,
    'payments/webhook': 3,
    'minted/ed25519': 3,
  });
  expect([rows.filter(({ item }) => item.includes('CRL')).length, versions['payments/ca']]).toEqual([2, 2]);
  expect(isLogSound).toBe(true);
}, 1_200_000);
