/** Tests the tour's policy, whose window depends on the time. */

import { generateKeyPairSync } from 'node:crypto';
import { expect, it } from 'vitest';
import { loadPolicy } from '../../../../../policy/load/load.ts';
import { APPROVERS } from './cast.ts';
import { tourPolicy } from './policy.ts';

it('is valid at every hour of the day', () => {
  const newKey = () => generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' });
  const keys = new Map(APPROVERS.map(({ name }) => [name, newKey()]));
  const options = { file: 'policy.yaml', administrators: [], trustDomain: 'example.org' };
  for (let hour = 0; hour < 24; hour++) {
    const text = tourPolicy(keys, Date.UTC(2030, 0, 1, hour));
    expect(loadPolicy(Buffer.from(text), options).issues, `at ${hour}:00`).toEqual([]);
  }
});
