/** The PyJWT example in docs/guides/publish-keys.md must verify the broker's JWTs across a key rotation. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LastmileClient } from '../../broker/client/client.ts';
import { runLastmile } from '../fakes/instance/instance.ts';
import { workload } from '../fakes/instance/instance-clients.ts';
import { startPublishingInstance } from '../fakes/instance/publishing-instance.ts';
import { startPythonVerifier } from '../fakes/key-use/python-verifier.ts';

const AUDIENCE = 'https://bank.example';

let instance: Awaited<ReturnType<typeof startPublishingInstance>>;
let client: LastmileClient;
beforeAll(async () => {
  instance = await startPublishingInstance();
  client = await workload(instance, 'payments');
});
afterAll(async () => {
  await client?.close();
  await instance?.stop();
});

test('PyJWT verifies across a key rotation, and rejects a mismatched signature', async () => {
  await using python = startPythonVerifier(instance, AUDIENCE);
  const verified = (jwt: string) => python.verify(jwt).then(({ sub }) => sub, String);
  const mint = async (sub: string): Promise<string> => {
    const claims = { iss: `${instance.origin}/payments`, aud: AUDIENCE, sub };
    return (await client.signJwt({ key: 'minted/es256', claims, lifetimeSeconds: 60 })).jwt;
  };
  const first = await mint('one');
  expect(await verified(first)).toBe('one');
  for (const change of [
    ['prepare', 'minted/es256'],
    ['activate', 'minted/es256@2'],
  ])
    await runLastmile([
      ...['keys', ...change, '--reason', 'test'],
      ...['--instance', instance.directory, '--as', 'operator'],
    ]);
  const second = await mint('two');
  expect([await verified(second), await verified(first)]).toEqual(['two', 'one']);
  const [header, , signature] = first.split('.');
  expect(await verified(`${header}.${second.split('.')[1]}.${signature}`)).toContain('InvalidSignature');
});
