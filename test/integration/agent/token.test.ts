/** Tests the token commands' options and HTTP handling against loopback servers, with a stand-in for the broker. */

import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { AGENT_OPTIONS, Agent } from '../../../broker/client/agent/core/agent.ts';
import { readSettings, Settings, UsageError } from '../../../broker/client/agent/core/settings.ts';
import { TOKEN } from '../../../broker/client/agent/token/command.ts';
import { endpoint } from '../../../broker/client/agent/token/exchange.ts';
import { githubToken } from '../../../broker/client/agent/token/github.ts';
import { oauthToken } from '../../../broker/client/agent/token/oauth.ts';
import type { LastmileClient } from '../../../broker/client/client.ts';

const JWT = `${Buffer.from('{"jwk":{}}').toString('base64url')}.e30.c2lnbmF0dXJl`;
const signJwt = vi.fn(async (_: object) => ({ jwt: JWT }));
const watchKeys = () => [{ keys: [{ versions: [] }] }];
let respond: RequestListener;
let url: string;
const server = createServer((request, response) => respond(request, response));
beforeAll(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
afterAll(() => server.close().closeAllConnections());

async function get(kind: typeof oauthToken, ...args: string[]) {
  const common = `--key k --token-url ${url} --client-id c --github-api ${url} --app-id a --installation-id 1`;
  const { settings } = await readSettings(
    [...common.split(' '), ...args],
    [...AGENT_OPTIONS, ...TOKEN.options],
    [],
    {},
  );
  const client = { signJwt, watchKeys } as unknown as LastmileClient;
  return await kind(settings, async () => new Agent(client, settings, 'test'));
}

it('sends scopes and extra parameters, and accepts a token without an expiry', async () => {
  let form = new URLSearchParams();
  respond = async (request, response) => {
    form = new URLSearchParams(await text(request));
    response.end('{"access_token":"t"}');
  };
  const args = '--scope a --scope b --param resource=x=1&y --param resource=z'.split(' ');
  expect(await get(oauthToken, ...args)).toEqual({ token: 't' });
  expect([form.get('scope'), form.getAll('resource')]).toEqual(['a b', ['x=1&y', 'z']]);
});

it('`--grant jwt-bearer` sends the broker-signed JWT to the OAuth server as the authorization grant', async () => {
  let form = {};
  respond = async (request, response) => {
    form = Object.fromEntries(new URLSearchParams(await text(request)));
    response.end('{"access_token":"t"}');
  };
  await get(oauthToken, ...'--grant jwt-bearer --subject alice --scope a --scope b'.split(' '));
  expect(form).toEqual({
    grant_type: 'urn:ietf:params:oauth:grant-type:jwt-bearer',
    assertion: JWT,
    scope: 'a b',
  });
  expect(signJwt.mock.lastCall![0]).toMatchObject({
    claims: { iss: 'c', sub: 'alice', aud: url, scope: 'a b' },
  });
});

describe('DPoP', () => {
  it("retries only once with the server's nonce if the OAuth token endpoint keeps returning use_dpop_nonce", async () => {
    let requests = 0;
    respond = (_, response) =>
      response.writeHead(400, { 'dpop-nonce': ++requests }).end('{"error":"use_dpop_nonce"}');
    await expect(get(oauthToken, '--dpop-key', 'other')).rejects.toThrow('use_dpop_nonce');
    expect(requests).toBe(2);
    expect(signJwt.mock.lastCall![0]).toMatchObject({ key: 'other', claims: { nonce: '1' } });
  });

  it('rejects a plain bearer token when --dpop asked for a key-bound one', async () => {
    respond = (_, response) => response.end('{"access_token":"t","token_type":"Bearer"}');
    await expect(get(oauthToken, '--dpop')).rejects.toThrow('did not bind the token');
  });
});

describe.each([
  ['oauth', oauthToken],
  ['github', githubToken],
])('fetching an access token with `lastmile-agent token %s`', (_, kind) => {
  it('fails instead of following an HTTP redirect from the server that issues access tokens', async () => {
    let requests = 0;
    respond = (_, response) => response.writeHead(307, { location: `/${++requests}` }).end();
    await expect(get(kind)).rejects.toThrow('HTTP 307: redirects are not followed');
    expect(requests).toBe(1);
  });

  it.each([
    [
      'an error that quotes the JWT',
      401,
      JSON.stringify({ message: `bad ${JWT}, c2lnbmF0dXJl` }),
      /HTTP 401: bad \[JWT\], \[signature\]$/,
    ],
    [
      'an error with status 200',
      200,
      '{"error":"invalid_client","token":"t","access_token":"t"}',
      /invalid_client/,
    ],
    ['a page of HTML', 502, '<html>', /HTTP 502$/],
    [
      'truncated JSON',
      200,
      '{"access_token":"secret","token":"secret',
      /: the response is not JSON with a valid `\w+`; check the URL$/,
    ],
    ['null', 200, 'null', /not JSON with a valid/],
    [
      'a token with a line break',
      200,
      JSON.stringify({ token: 'a\nhost=b', access_token: 'a\n' }),
      /not JSON with a valid/,
    ],
    ['an oversized response', 200, ' '.repeat(9 << 20), /more than 8388608 bytes/],
  ])('fails with a specific message when the token endpoint returns %s', async (_, status, body, message) => {
    respond = (_, response) => response.writeHead(status).end(body);
    await expect(get(kind)).rejects.toThrow(message);
  });

  it('fails after --http-timeout if the OAuth server never finishes its response', async () => {
    respond = (_, response) => response.write('{');
    await expect(get(kind, '--http-timeout', '1s')).rejects.toThrow(
      'no complete response within --http-timeout',
    );
  });

  it("names the token endpoint's URL in the error if the endpoint drops the connection", async () => {
    respond = (request) => request.socket.destroy();
    await expect(get(kind)).rejects.toThrow(`cannot get a token from ${url}`);
  });
});

it.each([
  ['--param', 'client_assertion=x', oauthToken],
  ['--grant', 'password', oauthToken],
  ['--subject', 'alice', oauthToken],
  ['--dpop', '--assertion', oauthToken],
  ['--client-certificate', 'missing.pem', oauthToken],
  ['--param', 'resource', oauthToken],
  ['--repository', 'owner/name', githubToken],
  ['--permission', 'contents', githubToken],
  ['--installation-id', '../1', githubToken],
])('rejects the options %s %s with a usage error', async (flag, value, kind) => {
  await expect(get(kind, flag, value)).rejects.toThrow(UsageError);
});

it.each([[[]], [['oath']], [['git-credential']], [['github', 'get']]])(
  'prints the usage for the invalid subcommand arguments %j',
  async (args) => {
    await expect(TOKEN.run(args, new Settings({}), () => expect.unreachable())).rejects.toThrow(
      'write lastmile-agent token',
    );
  },
);

it('the agent accepts only https URLs for OAuth endpoints, except for http on a loopback address', () => {
  const parse = (text: string) => () => endpoint(new Settings({ url: [text] }), 'url');
  for (const good of ['https://a.example', 'http://localhost:1', 'http://127.0.0.2', 'http://[::1]'])
    expect(parse(good)).not.toThrow();
  for (const bad of [
    'http://a.example',
    'http://127.0.0.1.example',
    'http://localhost.example',
    'ftp://localhost',
    'a',
    'https://u:p@a.example',
  ])
    expect(parse(bad)).toThrow(UsageError);
});
