import { generateKeyPairSync, hash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { decodeJwt, SignJWT } from 'jose';
import { expect, it, onTestFinished } from 'vitest';
import { fetchIdToken } from './provider.ts';

const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });

/** Starts a login at a provider on loopback, whose ID token has the given claims. */
async function startLogin(claims = {}) {
  const tokenRequests: URLSearchParams[] = [];
  const server = createServer(async (request, response) => {
    const reply = (body: object) =>
      response.setHeader('content-type', 'application/json').end(JSON.stringify(body));
    if (request.url !== '/token')
      return reply({
        issuer,
        authorization_endpoint: `${issuer}/auth`,
        token_endpoint: `${issuer}/token`,
        id_token_signing_alg_values_supported: ['ES256'],
      });
    tokenRequests.push(new URLSearchParams(await text(request)));
    const token = new SignJWT({ iss: issuer, aud: 'cli', sub: 'anna', nonce: query.nonce, ...claims })
      .setProtectedHeader({ alg: 'ES256' })
      .setIssuedAt()
      .setExpirationTime('1h');
    return reply({ access_token: 'unused', token_type: 'bearer', id_token: await token.sign(privateKey) });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const issuer = `http://127.0.0.1:${server.address().port}`;
  const stderr = new PassThrough();
  const outcome = fetchIdToken(
    { stderr, env: {} },
    { issuer, clientId: 'cli', scopes: [], port: 0 },
    false,
    30_000,
  ).catch((error) => error);
  const [link] = /http\S+/.exec(String(await once(stderr, 'data')));
  const query = Object.fromEntries(new URL(link).searchParams);
  const callBack = async (state = query.state) =>
    (await fetch(`${query.redirect_uri}?code=c&state=${state}`)).status;
  return { outcome, query, callBack, tokenRequests };
}

it('ignores a callback with another state, and redeems the code with PKCE', async () => {
  const { outcome, query, callBack, tokenRequests } = await startLogin();
  expect(await callBack('other')).toBe(404);
  expect(await callBack()).toBe(200);
  expect(decodeJwt(await outcome).sub).toBe('anna');
  expect(query).toMatchObject({
    code_challenge_method: 'S256',
    code_challenge: hash('sha256', tokenRequests[0].get('code_verifier'), 'base64url'),
  });
});

it.each([
  ['nonce', 'other'],
  ['nonce', undefined],
  ['aud', 'other'],
  ['iss', 'other'],
])('rejects an ID token whose %s is %s', async (claim, value) => {
  const { outcome, callBack } = await startLogin({ [claim]: value });
  await callBack();
  expect((await outcome).message).toContain(`"${claim}"`);
});
