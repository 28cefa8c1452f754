import { describe, expect, it, vi } from 'vitest';
import { LastmileClient, LastmileError } from './client.ts';

const REQUEST = { key: 'k', message: 'm' };
const LOG = { origin: 'o', leafIndex: 1 };

function clientAnswering(response: object) {
  const unary = vi.fn(async () => ({ version: 9, log: LOG, ...response }));
  return { client: new LastmileClient({ unary }), unary };
}

it('`sign` and `verify` leave the algorithm to the broker', async () => {
  const { client, unary } = clientAnswering({ valid: true });
  await client.sign(REQUEST);
  await client.verify(REQUEST);
  expect(unary.mock.calls.map(([{ path }, { algorithm }]) => [path.split('/')[2], algorithm])).toEqual([
    ['Sign', undefined],
    ['Verify', undefined],
  ]);
});

describe.each([
  ['verify', (client) => client.verify(REQUEST)],
  ['verifyMac', (client) => client.verifyMac(REQUEST)],
  ["call('Verify')", (client) => client.call('Verify', REQUEST)],
  ["call('VerifyMac')", (client) => client.call('VerifyMac', REQUEST)],
])('`%s`', (_, verify) => {
  it('resolves with the version that matched', async () => {
    expect(await verify(clientAnswering({ valid: true }).client)).toMatchObject({ valid: true, version: 9 });
  });

  it.each([
    ['VERIFICATION_FAILED', { valid: false, versionsUntried: false }],
    ['VERIFICATION_FAILED', {}],
    ['VERIFICATION_INCOMPLETE', { valid: false, versionsUntried: true }],
  ])('rejects with %s for the answer %j', async (reason, response) => {
    const error = await verify(clientAnswering(response).client).catch((thrown) => thrown);
    expect(error).toBeInstanceOf(LastmileError);
    expect(error).toMatchObject({
      name: 'LastmileError',
      reason,
      performed: 'yes',
      metadata: { version: '9' },
    });
  });
});
