import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { failureReportOf } from '../cli/shared/failure.ts';
import { LastmileError } from '../client/transport/errors.ts';
import { renderPage } from './page.ts';
import { readOnly } from './read-only.ts';
import { serveConsole } from './server.ts';
import { periodOf } from './views/period.ts';

let server: Awaited<ReturnType<typeof serveConsole>>;
let failure: Error;
let connections: number;
let bugs: unknown[];

beforeEach(async () => {
  [connections, bugs] = [0, []];
  failure = new LastmileError('BROKER_UNREACHABLE', '<b>refused', { performed: 'no' });
  const withClient = () => {
    connections++;
    return Promise.reject(failure);
  };
  server = await serveConsole({ withClient, failureOf: failureReportOf, commandOptions: {} }, 0, (error) =>
    bugs.push(error),
  );
});
afterEach(() => server[Symbol.asyncDispose]());

function send(path, headers = {}, method = 'GET', body = ''): Promise<{ status; headers; body }> {
  return new Promise((resolve, reject) => {
    request(new URL(path, server.address), { headers, method, agent: false }, async (response) =>
      resolve({ status: response.statusCode, headers: response.headers, body: await text(response) }),
    )
      .on('error', reject)
      .end(body);
  });
}

async function signIn() {
  const { headers } = await send(server.address);
  const [setCookie] = headers['set-cookie'];
  return { base: headers.location, cookie: setCookie.split(';')[0], setCookie };
}

it("exchanges the sign-in URL's one-time secret for a session cookie that is limited to a random path", async () => {
  expect(server.address).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/\?secret=[0-9a-f]{32}$/);
  expect((await send(`/?secret=${'0'.repeat(32)}`)).status).toBe(403);
  const { base, cookie, setCookie } = await signIn();
  expect(base).toMatch(/^\/[0-9a-f]{32}\/$/);
  expect(setCookie).toBe(`${cookie}; Path=${base}; HttpOnly; SameSite=Strict`);
  const again = await send(server.address);
  expect(again).toMatchObject({ status: 403, body: expect.stringContaining('to get a new address') });
  expect(again.headers['set-cookie']).toBeUndefined();
});

it('returns 403 unless a request has both the session cookie and the secret URL path, and does not leak the path', async () => {
  const { base, cookie } = await signIn();
  const refused = [
    await send(base),
    await send(base, { cookie: `lastmile-console=${'0'.repeat(32)}` }),
    await send('/', { cookie }),
    await send(`/${'0'.repeat(32)}/`, { cookie }),
  ];
  expect(refused.map(({ status }) => status)).toEqual([403, 403, 403, 403]);
  expect(JSON.stringify(refused)).not.toContain(base);
  expect(connections).toBe(0);
  await send(base, { cookie: `lastmile-console=other; ${cookie}` });
  expect(connections).toBe(1);
});

it.each([
  [{ host: 'console.example.org' }, 421],
  [{ host: '127.0.0.1:1' }, 421],
  [{ 'sec-fetch-site': 'cross-site' }, 403],
  [{ 'sec-fetch-site': 'same-site' }, 403],
  [{ origin: 'http://127.0.0.1:1' }, 403],
])(
  'rejects a wrong-host or cross-origin request (%j) without consuming the one-time sign-in secret',
  async (headers, status) => {
    expect((await send(server.address, headers)).status).toBe(status);
    const { base, cookie } = await signIn();
    expect((await send(base, { cookie, ...headers })).status).toBe(status);
    expect(connections).toBe(0);
  },
);

it('rejects unsupported HTTP methods, malformed uploads, unknown pages and invalid time ranges without contacting the broker', async () => {
  const { base, cookie } = await signIn();
  const replies = [
    await send(base, { cookie }, 'DELETE'),
    await send(base, { cookie, 'transfer-encoding': 'chunked' }, 'POST', 'x'),
    await send(base, { cookie, 'content-type': 'multipart/form-data' }, 'POST', 'x'),
    await send(`${base}constructor`, { cookie }),
    await send(`${base}?since=yesterday`, { cookie }),
    await send(`${base}?since=2026-02-01&until=2026-01-01`, { cookie }),
  ];
  expect(replies.map(({ status }) => status)).toEqual([405, 400, 400, 404, 400, 400]);
  expect(connections).toBe(0);
});

it.each([
  ['BROKER_UNREACHABLE', 503, 'The broker is not responding'],
  ['SVID_EXPIRED', 403, 'Your identity has expired'],
  ['POLICY_DENIED', 403, 'Your role does not allow this view'],
] as const)(
  'shows the broker error %s as an error page that suggests a next step',
  async (reason, status, title) => {
    failure = new LastmileError(reason, '<b>why', { performed: 'no' });
    const { base, cookie } = await signIn();
    const reply = await send(base, { cookie });
    expect(reply).toMatchObject({ status, headers: { 'cache-control': 'no-store' } });
    expect(reply.body).toMatch(new RegExp(`<h1>${title}</h1>.*&#60;b&#62;why.*Next: `, 's'));
    expect(reply.headers['content-security-policy']).toMatch(/^default-src 'none';.*frame-ancestors 'none'$/);
    expect(reply.headers['content-security-policy']).not.toContain('unsafe');
  },
);

it('reports a bug to the terminal, not to the page', async () => {
  failure = new TypeError('private detail');
  const { base, cookie } = await signIn();
  expect(await send(base, { cookie })).toMatchObject({
    status: 500,
    body: expect.not.stringContaining('private detail'),
  });
  expect(bugs).toEqual([failure]);
});

it("lets console pages call only the broker's read-only API methods", async () => {
  const call = async (name) => name;
  const client = readOnly({ admin: call, audit: call, approvals: call });
  for (const name of ['Approve', 'Reject', 'Withdraw', 'AcceptState'] as const)
    await expect(client.approvals(name, {})).rejects.toThrow('read-only');
  expect(await client.admin('ListTokens', {})).toBe('ListTokens');
  for (const name of ['Freeze', 'RotateKey', 'AcknowledgeAnomalies', 'SnapshotState'] as const)
    await expect(client.admin(name, {})).rejects.toThrow('read-only');
  for (const name of ['Reconcile', 'RecordRelint'] as const)
    await expect(client.audit(name, {})).rejects.toThrow('read-only');
});

it.each([
  ['', '2026-03-09T12:00', '2026-03-10T12:00'],
  ['period=7d', '2026-03-03T12:00', '2026-03-10T12:00'],
  ['since=2026-03-01 08:00&until=', '2026-03-01T08:00', '2026-03-10T12:00'],
  ['since=2026-03-01&until=2026-03-02T01:00%2B01:00', '2026-03-01T00:00', '2026-03-02T00:00'],
])('derives the start and end of the displayed period from the query string "%s"', (query, since, until) => {
  expect(periodOf(new URLSearchParams(query), Date.parse('2026-03-10T12:00Z'))).toEqual({
    since: `${since}:00.000Z`,
    until: `${until}:00.000Z`,
  });
});

it("shows a broker's warning that its replicated state may be incomplete", async () => {
  const withClient = async (_use, onCaveat) => {
    onCaveat('not synchronised');
    return { found: { title: 'Keys', gaps: [], sections: [] }, gaps: [] };
  };
  const { body } = await renderPage(
    { withClient, failureOf: failureReportOf, commandOptions: {} },
    '/key',
    new URLSearchParams(),
  );
  expect(body).toContain('not synchronised');
});
