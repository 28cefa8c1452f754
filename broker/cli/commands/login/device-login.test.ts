import { createPublicKey, generateKeyPairSync, hash, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { SignJWT } from 'jose';
import { expect, it, onTestFinished } from 'vitest';
import { typeIn } from '../../../../test/fakes/commands/terminal.ts';
import { SvidIssuer } from '../../../../test/fakes/identity/svid-files.ts';
import { FakeBroker } from '../../../../test/fakes/network/fake-broker.ts';

const BROKER = 'spiffe://example.org/broker';
const PREFIX = 'spiffe://example.org/sso';
const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });

async function startProvider({
  claims = {},
  tokens = {},
  code = 'ABCD',
  address = 'verification_uri',
  metadata = {},
  forms = {},
}) {
  const server = createServer(async (request, response) => {
    forms[request.url] = Object.fromEntries(new URLSearchParams(await text(request)));
    const reply = (body: object) =>
      response.setHeader('content-type', 'application/json').end(JSON.stringify(body));
    if (request.url === '/device')
      return reply({
        device_code: 'secret',
        user_code: code,
        [address]: issuer,
        expires_in: 600,
        interval: 0.001,
      });
    if (request.url !== '/token')
      return reply({
        issuer,
        device_authorization_endpoint: `${issuer}/device`,
        token_endpoint: `${issuer}/token`,
        id_token_signing_alg_values_supported: ['ES256'],
        ...metadata,
      });
    const token = new SignJWT({ iss: issuer, aud: 'cli', sub: 'anna', ...claims })
      .setProtectedHeader({ alg: 'ES256' })
      .setIssuedAt()
      .setExpirationTime('1h');
    return reply({
      access_token: 'secret',
      token_type: 'bearer',
      id_token: await token.sign(privateKey),
      ...tokens,
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const issuer = `http://127.0.0.1:${server.address().port}`;
  return issuer;
}

async function setUp(provider = {}) {
  const ca = await SvidIssuer.create();
  const broker = await FakeBroker.start(await ca.issue(BROKER), ca.certificate, {
    rejectUnauthorized: false,
  });
  onTestFinished(() => broker.stop());
  const identity = { spiffeId: 'spiffe://example.org/login/u1' };
  const applicants = [];
  broker.answers.set('GetChallenge', () => ({ challenge: Buffer.alloc(32) }));
  broker.answers.set('Attest', () => ({ credential: 'c', expiresInMs: 600_000, identity }));
  broker.answers.set('GetIdentity', () => ({ identity }));
  broker.answers.set('SignCertificate', ({ publicKey }) => {
    applicants.push(publicKey);
    return { certificate: new X509Certificate(ca.certificate).raw, version: 1, log: {} };
  });
  const cwd = mkdtempSync(join(tmpdir(), 'lastmile-login-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const issuer = await startProvider(provider);
  const login = { issuer, clientId: 'cli', key: 'people/ca', profile: 'person', prefix: PREFIX };
  const profile = { target: broker.target, brokerId: BROKER, trustBundle: 'ca.pem', login };
  mkdirSync(join(cwd, '.lastmile/client'), { recursive: true });
  writeFileSync(join(cwd, '.lastmile/ca.pem'), ca.certificate);
  writeFileSync(join(cwd, '.lastmile/client/sso.json'), JSON.stringify(profile));
  return { broker, applicants, logIn: () => typeIn(cwd, ['login', '--as', 'sso', '--device', '--json']) };
}

it('requests only the name that the broker attested, under the prefix', async () => {
  const { applicants, logIn } = await setUp();
  const { code, err } = await logIn();
  expect(code, err).toBe(0);
  expect(applicants).toMatchObject([{ uris: [`${PREFIX}/u1`] }]);
});

it('saves a new key that only its owner can read, even if the old one was readable', async () => {
  const { applicants, logIn } = await setUp();
  const { key } = JSON.parse((await logIn()).out);
  chmodSync(key, 0o644);
  await logIn();
  expect(statSync(key).mode & 0o777).toBe(0o600);
  const saved = createPublicKey(readFileSync(key)).export({ type: 'spki', format: 'der' });
  expect(applicants.map(({ spki }) => saved.equals(spki))).toEqual([false, true]);
});

it("prints neither the device code nor the provider's control characters", async () => {
  const { logIn } = await setUp({ code: 'ABCD\x1b[2J' });
  const { err } = await logIn();
  expect(err).toContain('enter ABCD');
  expect(err).not.toContain('\x1b');
  expect(err).not.toContain('secret');
});

it.each([
  [{ claims: { aud: 'other' } }, '(audience) claim'],
  [{ claims: { iss: 'other' } }, '(issuer) claim'],
  [{ tokens: { id_token: undefined } }, 'the provider sent no ID token'],
])('rejects the response %o before it contacts the broker', async (flaw, message) => {
  const { broker, logIn } = await setUp(flaw);
  const { err } = await logIn();
  expect(err).toContain(message);
  expect(err).not.toContain('secret');
  expect(broker.handshakes).toBe(0);
});

it('binds the device code with PKCE, only at a provider that supports it', async () => {
  const forms = {};
  await (await setUp({ forms, metadata: { code_challenge_methods_supported: ['S256'] } })).logIn();
  expect(forms['/device']).toMatchObject({
    code_challenge_method: 'S256',
    code_challenge: hash('sha256', forms['/token'].code_verifier, 'base64url'),
  });
  await (await setUp({ forms })).logIn();
  expect(JSON.stringify(forms)).not.toMatch(/code_challenge|code_verifier/);
});

it("accepts Google's `verification_url`", async () => {
  const { logIn } = await setUp({ address: 'verification_url' });
  expect(await logIn()).toMatchObject({ code: 0, err: expect.stringContaining('open http://127.0.0.1:') });
});
