/** Runs the external signer of docs/guides/sign-jwt.md in oidc-provider, through a rotation. */

import { symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createLocalJWKSet, jwtVerify } from 'jose';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';

/** Starts a provider, prints its key set and its answer to a token request, and exits. */
const PROVIDER = `
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { Provider } from 'oidc-provider';
import { signing } from './signing.mjs';

const [key, ...versions] = process.argv.slice(2);
const configuration = await signing(key, versions.map(Number));
const client = { client_id: 'app', client_secret: 'secret' };
const provider = new Provider('https://login.example.org', {
  ...configuration,
  clients: [{ ...client, token_endpoint_auth_method: 'client_secret_post', grant_types: ['client_credentials'], response_types: [] }],
  features: {
    ...configuration.features,
    clientCredentials: { enabled: true },
    resourceIndicators: {
      defaultResource: () => 'https://api.example.org',
      getResourceServerInfo: () => ({ scope: '', accessTokenFormat: 'jwt' }),
    },
  },
});
let reason;
provider.on('server_error', (_, error) => { reason = error.reason; });
const server = provider.listen(0, '127.0.0.1');
await once(server, 'listening');
const get = async (path, init) => (await fetch('http://127.0.0.1:' + server.address().port + path, init)).json();
const body = new URLSearchParams({ ...client, grant_type: 'client_credentials' });
const { access_token: token } = await get('/token', { method: 'POST', body });
writeFileSync(1, JSON.stringify({ token, reason, jwks: await get('/jwks') }));
process.exit();
`;

let instance: RunningInstance;
let guide: Guide;

beforeAll(async () => {
  instance = await startInstance();
  const cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  symlinkSync(join(import.meta.dirname, '../../node_modules'), join(cwd, 'node_modules'));
  guide = new Guide('docs/guides/sign-jwt.md', { cwd }).only('Sign with oidc-provider');
  writeFileSync(join(cwd, 'signing.mjs'), guide.take());
  writeFileSync(join(cwd, 'provider.mjs'), PROVIDER);
  expect(guide.left()).toEqual([]);
});
afterAll(() => instance?.stop());

async function shell(command: string): Promise<string> {
  const { code, printed } = await guide.run(command);
  expect(code, printed).toBe(0);
  return printed;
}

/** The provider prints notices about its development defaults first. */
const issue = async (args: string) =>
  JSON.parse(/^\{.*/m.exec(await shell(`${process.execPath} provider.mjs ${args}`))[0]);

it("oidc-provider's tokens verify with its key set before, during and after a rotation", async () => {
  await shell('lastmile keys prepare payments/jwt --reason test');
  const before = await issue('payments/jwt 1 2');
  await shell('lastmile keys activate payments/jwt@2 --reason test');
  const during = await issue('payments/jwt 1 2');
  await shell('lastmile keys deactivate payments/jwt@1 --reason test');
  const after = await issue('payments/jwt 2 1');

  const [first, second] = before.jwks.keys.map(({ kid }) => kid);
  for (const { jwks } of [before, after]) {
    const verified = await Promise.all(
      [before, during, after].map(({ token }) =>
        jwtVerify(token, createLocalJWKSet(jwks), { subject: 'app' }),
      ),
    );
    expect(verified.map(({ protectedHeader }) => protectedHeader.kid)).toEqual([first, first, second]);
  }
});

it('gets no token with a key that has only typed signing rules', async () => {
  expect(await issue('payments/statements 1')).toEqual({ reason: 'POLICY_DENIED', jwks: expect.anything() });
});
