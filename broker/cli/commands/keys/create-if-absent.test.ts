import { expect, it } from 'vitest';
import { createKeyIfAbsent } from './create-if-absent.ts';

const WANTED = { key: 'a/b', purpose: 'sign', algorithms: ['ES256'], verify: 'always' };

it.each([
  [{ state: 'compromised' }, 'no active version'],
  [{ purpose: 'mac' }, 'its purpose is mac'],
  [{ algorithms: ['ES384'] }, 'its algorithm is ES384'],
  [{ verify: 'sampled' }, 'its verify mode is sampled'],
])('does not accept an existing key with %j', async (difference, message) => {
  const client = { admin: async () => ({ versions: [{ ...WANTED, state: 'active', ...difference }] }) };
  await expect(createKeyIfAbsent(client, WANTED)).rejects.toThrow(message);
});

it('accepts an equal key that is frozen', async () => {
  const client = { admin: async () => ({ versions: [{ ...WANTED, state: 'active, frozen' }] }) };
  expect(await createKeyIfAbsent(client, WANTED)).toMatchObject({ created: false });
});
