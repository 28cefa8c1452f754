/** Follows the OAuth guide against oidc-provider, and the GitHub App guide against a mock and real git. */

import { createPublicKey, hash, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { type AddressInfo, connect } from 'node:net';
import { dirname, join } from 'node:path';
import { json } from 'node:stream/consumers';
import { calculateJwkThumbprint, createLocalJWKSet, EmbeddedJWK, jwtVerify } from 'jose';
// @ts-expect-error The package has no type declarations.
import Provider from 'oidc-provider';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { sinkCertificates } from '../fakes/audit/sinks.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';

let instance: RunningInstance;
let cwd: string;
let origin: string;
let respond: RequestListener;
const server = createServer((request, response) => respond(request, response));

beforeAll(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  instance = await startInstance();
  cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
});
afterAll(async () => {
  server.close().closeAllConnections();
  await instance?.stop();
});

function guideWithRule(part: 'oauth' | 'github-app', fill: Record<string, string>): Guide {
  const env = { PATH: pathWithAgent(), HOME: cwd, GIT_CONFIG_NOSYSTEM: '1', GIT_TERMINAL_PROMPT: '0' };
  const guide = new Guide('docs/integrations/oauth.md', { cwd, env, fill });
  if (part === 'oauth') guide.without('Get GitHub App tokens');
  else guide.only('Get GitHub App tokens');
  const active = readFileSync(join(instance.directory, 'policy.yaml'), 'utf8');
  writeFileSync(join(cwd, 'next.yaml'), `${active}\n${guide.take()}\n`);
  return guide;
}

let guide: Guide;
let provider: Provider;
const oauth = (more: string, env = '') =>
  guide.run(
    `${env} lastmile-agent token oauth --as payments --key payments/oauth --token-url ${origin}/token --client-id payments ${more}`,
  );
async function shell(command: string): Promise<string> {
  const { code, printed } = await guide.run(command);
  expect(code, printed).toBe(0);
  return printed;
}

it('gets an access token from oidc-provider', async () => {
  guide = guideWithRule('oauth', { 'https://login.example.org': origin, 'https://api.example.org': origin });
  await guide.next();
  const jwks = JSON.parse(readFileSync(join(cwd, 'jwks.json'), 'utf8'));
  const client = {
    client_id: 'payments',
    token_endpoint_auth_method: 'private_key_jwt',
    jwks,
    grant_types: ['client_credentials'],
    response_types: [],
    scope: 'invoices:read',
  };
  const dPoP = { enabled: true, nonceSecret: Buffer.alloc(32, 1), requireNonce: () => true };
  const features = { dPoP, clientCredentials: { enabled: true }, devInteractions: { enabled: false } };
  provider = new Provider(origin, { clients: [client], scopes: [client.scope], features });
  respond = provider.callback();

  expect(await guide.next()).toBe('');
  const { printed: token } = await guide.run('printf %s "$TOKEN"');
  expect(await provider.ClientCredentials.find(token)).toMatchObject({
    clientId: 'payments',
    scope: client.scope,
  });

  const details = JSON.parse((await oauth('--json')).printed);
  expect(details).toMatchObject({ token_type: 'Bearer', expires_at: expect.stringMatching(/Z$/) });
  const assertion = (await oauth('--assertion')).printed.trim();
  await jwtVerify(assertion, createLocalJWKSet(jwks), { subject: 'payments', audience: `${origin}/token` });
  expect(await oauth('--audience other')).toEqual({
    code: 1,
    printed: expect.stringContaining('POLICY_DENIED'),
  });
  expect(await oauth('--param grant_type=password')).toMatchObject({ code: 2 });
  respond = new Provider(origin, { features }).callback();
  expect(await oauth('')).toEqual({ code: 1, printed: expect.stringContaining('HTTP 401: invalid_client') });
});

it("a resource server accepts the agent's DPoP proof for an access token, even after the key is rotated", async () => {
  const callback = provider.callback();
  // The checks of RFC 9449, section 7.1. The response is the proof's nonce.
  respond = async (request, response) => {
    if (request.url === '/token') return callback(request, response);
    const token = request.headers.authorization?.replace('DPoP ', '') ?? '';
    const { payload, protectedHeader } = await jwtVerify(String(request.headers.dpop), EmbeddedJWK, {
      typ: 'dpop+jwt',
    });
    const isValid =
      (await provider.ClientCredentials.find(token)).jkt ===
        (await calculateJwkThumbprint(protectedHeader.jwk!)) &&
      `${payload.htm} ${payload.htu}` === `${request.method} ${origin}/invoices` &&
      payload.ath === hash('sha256', token, 'base64url');
    response.writeHead(isValid ? 200 : 401).end(payload.nonce);
  };
  appendFileSync(join(cwd, 'next.yaml'), `${guide.take()}\n`);
  await guide.next();
  expect(guide.left()).toEqual([]);
  await shell('lastmile keys prepare payments/oauth --reason test --as operator');
  await shell('lastmile keys activate payments/oauth@2 --reason test --as operator');
  const proof = `lastmile-agent token dpop --as payments --method put --url ${origin}/invoices?a=b --nonce=-n`;
  expect(await shell(`${proof} < token.json | curl -m 60 -fsS -X PUT -H @- ${origin}/invoices?a=b`)).toBe(
    '-n',
  );
  expect(await guide.run(`echo token | ${proof}`)).toMatchObject({ code: 2 });
});

it('signs the OAuth client assertion with the newest key version that has a certificate, and includes its x5t thumbprints', async () => {
  await shell('mkdir certs && openssl genpkey -algorithm ed25519 -out ca.key');
  for (const version of [1, 2]) {
    await shell(
      `lastmile public-key payments/oauth --key-version ${version} --as payments --out ${version}.pub`,
    );
    await shell(
      `openssl x509 -new -subj /CN=payments -key ca.key -force_pubkey ${version}.pub -out certs/${version}.pem`,
    );
    const { raw, publicKey } = new X509Certificate(readFileSync(join(cwd, `certs/${version}.pem`)));
    const { printed } = await oauth('--assertion --client-certificate certs');
    expect(printed.includes('register a certificate for payments/oauth@2'), printed).toBe(version === 1);
    expect((await jwtVerify(/^ey.*/m.exec(printed)![0], publicKey)).protectedHeader).toMatchObject({
      x5t: hash('sha1', raw, 'base64url'),
      'x5t#S256': hash('sha256', raw, 'base64url'),
    });
  }
});

it('explains why the client certificate and DPoP token of a deactivated key version no longer work', async () => {
  await shell('lastmile keys deactivate payments/oauth@1 --reason test --as operator');
  expect((await oauth('--client-certificate certs/1.pem')).printed).toContain('has no valid certificate');
  expect(
    await shell(`! lastmile-agent token dpop --as payments --url ${origin}/invoices < token.json`),
  ).toContain('get a new token');
});

it('tunnels through HTTPS_PROXY, unless NO_PROXY exempts the server', async () => {
  const { caFile, certificateFile, keyFile } = await sinkCertificates(cwd, 'receiver');
  const secure = createHttpsServer(
    { cert: readFileSync(certificateFile), key: readFileSync(keyFile) },
    (_, response) => response.end('{"access_token":"t"}'),
  );
  await once(secure.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => secure.close().closeAllConnections());
  const { port } = secure.address() as AddressInfo;
  const tunnels: unknown[] = [];
  for (const proxy of [server, secure])
    proxy.on('connect', ({ url, headers }, socket) => {
      socket.on('error', () => undefined);
      if (headers['proxy-authorization'] !== `Basic ${btoa('me:p@ss')}`)
        return void socket.end('HTTP/1.1 407 No\r\n\r\n');
      tunnels.push(url);
      socket.write('HTTP/1.1 200 OK\r\n\r\n');
      socket.pipe(connect(port, '127.0.0.1').on('error', () => socket.destroy())).pipe(socket);
    });
  const [host, target] = [new URL(origin).host, `localhost:${port}`];
  for (const [env, expected] of [
    [`HTTPS_PROXY=me:p%40ss@${host}`, /^t\n$/],
    [`https_proxy=https://me:p%40ss@${target}`, /^t\n$/],
    [`HTTPS_PROXY=http://me:wrong@${host}`, `HTTPS_PROXY ${host}: status 407`],
    [`HTTPS_PROXY=${origin} NO_PROXY='a.example, localhost'`, /^t\n$/],
    [`HTTPS_PROXY=socks5://${host}`, /ignoring HTTPS_PROXY.*\nt\n$/],
  ] as const) {
    const { printed } = await oauth(
      `--token-url https://${target} --audience ${origin}/token`,
      `NODE_EXTRA_CA_CERTS=${caFile} ${env}`,
    );
    expect(printed).toMatch(expected);
  }
  expect(tunnels).toEqual([target, target]);
});

it('gets a GitHub installation token, directly and through git', async () => {
  const host = new URL(origin).host;
  const guide = guideWithRule('github-app', {
    'https://api.github.com': `${origin}/api/v3`,
    'https://github.com': `https://${host}`,
  });
  const settings = guide.take();
  // Without this line, the agent would call the real GitHub.
  expect(settings).toContain(`\ngithub_api: ${origin}/api/v3\n`);
  writeFileSync(join(cwd, 'github.yaml'), settings);
  await guide.run('lastmile keys create payments/github --purpose sign --algorithm RS256 --as operator');
  await guide.run('lastmile policy apply next.yaml --reason test --as operator');
  const key = createPublicKey((await guide.run('lastmile public-key payments/github --as payments')).printed);

  // GitHub's "Create an installation access token for an app", with a clock that is 30 seconds behind.
  const bodies: unknown[] = [];
  const expires = '2100-01-01T00:00:00.000Z';
  respond = async (request, response) => {
    const reply = (status: number, body: object) => response.writeHead(status).end(JSON.stringify(body));
    if (`${request.method} ${request.url}` !== 'POST /api/v3/app/installations/4242/access_tokens')
      return reply(404, { message: 'Not Found' });
    if (!request.headers['user-agent']) return reply(403, { message: 'A User-Agent header is required' });
    const jwt = request.headers.authorization?.replace(/^Bearer /, '') ?? '';
    const verified = await jwtVerify(jwt, key, { algorithms: ['RS256'], issuer: 'Iv23liExample' }).catch(
      () => undefined,
    );
    const now = Date.now() / 1000 - 30;
    if (!verified || !(verified.payload.iat! <= now && verified.payload.exp! <= now + 600))
      return reply(401, { message: 'Bad credentials' });
    bodies.push(await json(request));
    return reply(201, {
      token: `ghs_${bodies.length}`,
      expires_at: expires,
      permissions: { contents: 'read' },
    });
  };

  expect(await guide.follow()).not.toContain('ghs_');
  expect(guide.left()).toEqual([]);
  expect((await guide.run('echo $GH_TOKEN')).printed).toBe('ghs_1\n');

  const git = (action: string, input: string, options = '') =>
    guide.run(`printf '${input}\\n\\n' | git -C / ${options} credential ${action}`);
  expect((await git('fill', `url=https://${host}/acme/ledger.git`)).printed).toContain(
    'username=x-access-token\npassword=ghs_2\n',
  );
  for (const action of ['approve', 'reject'])
    expect(await git(action, `url=https://x-access-token:ghs_2@${host}`)).toEqual({ code: 0, printed: '' });
  const everywhere = `-c credential.helper='!lastmile-agent token git-credential --config ${cwd}/github.yaml'`;
  for (const url of [`http://${host}`, 'https://127.0.0.1:1'])
    expect((await git('fill', `url=${url}`, everywhere)).printed).toMatch(/^fatal: could not read Username/);
  expect(bodies).toEqual([{ repositories: ['ledger'], permissions: { contents: 'read' } }, {}]);

  const github = (more: string) => guide.run(`lastmile-agent token github --config github.yaml ${more}`);
  expect(JSON.parse((await github('--json')).printed)).toEqual({
    token: 'ghs_3',
    expires_at: expires,
    permissions: { contents: 'read' },
  });
  expect(await github('--installation-id 1')).toEqual({
    code: 1,
    printed: expect.stringContaining('HTTP 404: Not Found'),
  });
});
