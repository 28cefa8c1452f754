import { expect, it, vi } from 'vitest';
import { LastmileClient } from './client.ts';

const REQUEST = { key: 'k', message: 'm' };
const unary = vi.fn(async () => ({ valid: false, version: 9, versionsUntried: true, log: {} }));
const client = new LastmileClient({ unary });

it('`sign` and `verify` leave the algorithm to the broker', async () => {
  unary.mockClear();
  await client.sign(REQUEST);
  await client.verify(REQUEST);
  expect(unary.mock.calls.map(([{ path }, { algorithm }]) => [path.split('/')[2], algorithm])).toEqual([
    ['Sign', undefined],
    ['Verify', undefined],
  ]);
});

it('`verify` and `verifyMac` report untried versions', async () => {
  expect(await client.verify(REQUEST)).toEqual({ valid: false, version: 9, versionsUntried: true });
  expect(await client.verifyMac(REQUEST)).toMatchObject({ versionsUntried: true });
});
