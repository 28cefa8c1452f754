/** Follows the OAuth guide against oidc-provider, and the GitHub App guide against a mock and real git. */

import { createPublicKey } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname, join } from 'node:path';
import { json } from 'node:stream/consumers';
import { createLocalJWKSet, jwtVerify } from 'jose';
// @ts-expect-error The package has no type declarations.
import Provider from 'oidc-provider';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { pathWithAgent } from '../fakes/agent.ts';
import { Guide } from '../fakes/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance.ts';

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

function guideWithRule(page: string, fill: Record<string, string>): Guide {
  const env = { PATH: pathWithAgent(), HOME: cwd, GIT_CONFIG_NOSYSTEM: '1', GIT_TERMINAL_PROMPT: '0' };
  const guide = new Guide(`docs/integrations/${page}.md`, { cwd, env, fill });
  appendFileSync(join(instance.directory, 'policy.yaml'), `\n${guide.take()}\n`);
  return guide;
}

it('gets an access token from oidc-provider', async () => {
  const guide = guideWithRule('oauth', { 'https://login.example.org': origin });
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
  const features = { clientCredentials: { enabled: true }, devInteractions: { enabled: false } };
  const provider = new Provider(origin, { clients: [client], scopes: [client.scope], features });
  respond = provider.callback();

  expect(await guide.next()).toBe('');
  expect(guide.left()).toEqual([]);
  const { printed: token } = await guide.run('printf %s "$TOKEN"');
  expect(await provider.ClientCredentials.find(token)).toMatchObject({
    clientId: 'payments',
    scope: client.scope,
  });

  const oauth = (more: string) =>
    guide.run(
      `lastmile-agent token oauth --as payments --key payments/oauth --token-url ${origin}/token --client-id payments ${more}`,
    );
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
  await guide.run('lastmile policy reload --as operator');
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
