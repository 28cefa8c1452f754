import { once } from 'node:events';
import { request as httpsRequest } from 'node:https';
import { connect as connectTcp } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import type { PageCall, PageResponse } from '../../../broker/proto/page-calls.ts';
import { createTestPki, type TestPki } from '../../fakes/pki.ts';
import { brokerSvid, type FakeBroker, startFakeBroker } from './edge.ts';

const SECRET = 'A'.repeat(43);
let pki: TestPki;
let broker: FakeBroker;
let port: number;
let origin: string;
const calls: PageCall[] = [];
let answer: (call: PageCall) => Promise<PageResponse>;
let gone = 0;

beforeAll(async () => {
  pki = await createTestPki({ trustDomain: 'example.org' });
  const { certificatePem: certificate, keyPem: key } = await brokerSvid(pki);
  broker = await startFakeBroker(
    {
      role: 'control',
      pages: { host: '127.0.0.1', port: 0, name: 'localhost' },
      tls: { certificate, key, trustBundle: [pki.rootPem], pages: { certificate, key } },
    },
    1,
    pki,
    {
      onPage: (call) => {
        calls.push(call);
        return answer(call);
      },
      onPagesGone: () => {
        gone += 1;
      },
    },
  );
  port = broker.gateway.pagesPort ?? 0;
  origin = `https://localhost:${port}`;
});
afterAll(() => broker.stop());
beforeEach(() => {
  calls.length = 0;
  answer = async () => ({ ok: true, body: { fine: true } });
});

test('idle connections do not lock approvers out of the pages', async () => {
  const { certificatePem: certificate, keyPem: key } = await brokerSvid(pki);
  const small = await startFakeBroker(
    {
      role: 'control',
      maxConnections: 20,
      maxConnectionsPerAddress: 20,
      pages: { host: '127.0.0.1', port: 0, name: 'localhost' },
      tls: { certificate, key, trustBundle: [pki.rootPem], pages: { certificate, key } },
    },
    1,
    pki,
    { onPage: (call) => answer(call), onPagesGone: () => undefined },
  );
  const silent = Array.from({ length: 30 }, () => connectTcp(small.gateway.pagesPort ?? 0, '127.0.0.1'));
  await Promise.all(
    silent.map((socket) =>
      once(
        socket.on('error', () => undefined),
        'connect',
      ),
    ),
  );
  expect((await ask('/', { port: small.gateway.pagesPort })).status).toBe(200);
  for (const socket of silent) socket.destroy();
  await small.stop();
});

interface Answered {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: string;
}

function ask(
  path: string,
  options: {
    readonly method?: string;
    readonly headers?: Readonly<Record<string, string>>;
    readonly body?: string | Buffer;
    readonly port?: number | undefined;
  } = {},
): Promise<Answered> {
  return new Promise((resolve, reject) => {
    const sent = httpsRequest(
      {
        host: '127.0.0.1',
        port: options.port ?? port,
        path,
        method: options.method ?? 'GET',
        headers: { host: `localhost:${options.port ?? port}`, ...options.headers },
        servername: 'localhost',
        ca: pki.rootPem,
        agent: false,
      },
      (response) => {
        const chunks: Buffer[] = [];
        response.on('data', (chunk: Buffer) => chunks.push(chunk));
        response.on('end', () =>
          resolve({
            status: response.statusCode ?? 0,
            headers: response.headers,
            body: Buffer.concat(chunks).toString('utf8'),
          }),
        );
      },
    );
    sent.on('error', reject);
    sent.end(options.body);
  });
}

const FETCH = (): Record<string, string> => ({
  origin,
  'content-type': 'application/json',
  'sec-fetch-site': 'same-origin',
});

function post(path: string, body: string, headers: Record<string, string> = {}): Promise<Answered> {
  return ask(path, { method: 'POST', headers: { ...FETCH(), ...headers }, body });
}

describe('the approver pages', () => {
  test.each([
    ['/', 'text/html'],
    ['/enrol', 'text/html'],
    ['/pages.css', 'text/css'],
    ['/approvals.js', 'text/javascript'],
    ['/enrol.js', 'text/javascript'],
  ])('serves %s with a strict CSP and security headers', async (path, type) => {
    const { status, headers, body } = await ask(path);
    expect(status).toBe(200);
    expect(headers['content-type']).toContain(type);
    expect(body.length).toBeGreaterThan(100);
    const policy = String(headers['content-security-policy']);
    expect(policy).toContain("default-src 'none'");
    expect(policy).toContain("frame-ancestors 'none'");
    expect(policy).not.toContain('unsafe');
    expect(headers['cache-control']).toBe('no-store');
    expect(headers['x-content-type-options']).toBe('nosniff');
    expect(body).not.toMatch(/<script>|\son[a-z]+=|style=/);
  });

  test('serves a page whose link has a query string', async () => {
    for (const path of ['/', '/enrol']) {
      const { body } = await ask(path);
      expect(await ask(`${path}?utm_source=mail&a=/b?c`)).toMatchObject({ status: 200, body });
    }
  });

  test('rejects other paths and methods', async () => {
    for (const path of ['/../../package.json', '/index.html', '/wire', '//', '/api/approvals', '/x?/']) {
      expect([path, (await ask(path)).status]).toEqual([path, 404]);
    }
    expect((await ask('/', { method: 'PUT' })).status).toBe(405);
    expect((await post('/api/Sign', '{}')).status).toBe(404);
    expect(calls).toEqual([]);
  });

  test('forwards the raw body and session secret, and sets an HttpOnly, SameSite=Strict cookie', async () => {
    answer = async () => ({ ok: true, body: { approver: 'ann' }, signIn: SECRET });
    const { status, headers, body } = await post('/api/sign-in', '{"not": json', {
      cookie: `other=1; __Host-lastmile-sign-in=${SECRET}`,
    });
    expect(calls).toEqual([{ name: 'sign-in', peer: '127.0.0.1', signIn: SECRET, body: '{"not": json' }]);
    expect(status).toBe(200);
    expect(JSON.parse(body)).toEqual({ ok: true, body: { approver: 'ann' } });
    expect(headers['set-cookie']).toEqual([
      `__Host-lastmile-sign-in=${SECRET}; Path=/; Secure; HttpOnly; SameSite=Strict`,
    ]);
  });

  test('ignores a malformed or duplicated cookie', async () => {
    await post('/api/approvals', '{}', { cookie: '__Host-lastmile-sign-in=short' });
    await post('/api/approvals', '{}', {
      cookie: `__Host-lastmile-sign-in=${SECRET}; __Host-lastmile-sign-in=${SECRET}`,
    });
    expect(calls.map((call) => call.signIn)).toEqual([undefined, undefined]);
  });

  test.each<[string, Record<string, string>, number]>([
    ['another origin', { origin: 'https://evil.example' }, 403],
    ['a null origin', { origin: 'null' }, 403],
    ['a cross-site Sec-Fetch-Site header', { 'sec-fetch-site': 'cross-site' }, 403],
    ['a form body', { 'content-type': 'application/x-www-form-urlencoded' }, 415],
    ['JSON sent as text/plain', { 'content-type': 'text/plain' }, 415],
    ['another host name', { host: 'evil.example' }, 421],
    ['an IP address as the host', { host: '127.0.0.1' }, 421],
  ])('rejects an API call with %s', async (_what, headers, status) => {
    expect((await post('/api/approve', '{}', headers)).status).toBe(status);
    expect(calls).toEqual([]);
  });

  test('rejects an API call without an Origin header', async () => {
    const { origin: _left, ...headers } = FETCH();
    expect((await ask('/api/approve', { method: 'POST', headers, body: '{}' })).status).toBe(403);
    expect(calls).toEqual([]);
  });

  test('rejects a body over 16 KiB or with invalid UTF-8', async () => {
    expect((await post('/api/approve', 'x'.repeat(16 * 1024))).status).toBe(200);
    expect((await post('/api/approve', 'x'.repeat(16 * 1024 + 1))).status).toBe(413);
    expect(calls).toHaveLength(1);
    const broken = Buffer.alloc(16 * 1024, 0xff);
    // Each invalid byte would decode to three, which must not exceed the broker's limit.
    expect((await ask('/api/approve', { method: 'POST', headers: FETCH(), body: broken })).status).toBe(400);
    expect(calls).toHaveLength(1);
  });

  test("returns HTTP 401 with the broker's message and clears the session cookie if the approver is not signed in", async () => {
    answer = async () => ({ ok: false, reason: 'signed-out', message: 'sign in', signIn: null });
    const { status, headers, body } = await post('/api/approvals', '{}');
    expect(status).toBe(401);
    expect(String(headers['set-cookie'])).toContain('Max-Age=0');
    expect(JSON.parse(body)).toEqual({ ok: false, reason: 'signed-out', message: 'sign in' });
  });

  test('hides the details of an internal error', async () => {
    answer = async () => {
      throw new Error('the secret cause');
    };
    const { status, body } = await post('/api/approvals', '{}');
    expect(status).toBe(503);
    expect(body).not.toContain('secret');
  });

  test('limits each address to 8 concurrent calls', async () => {
    const release: (() => void)[] = [];
    answer = () =>
      new Promise((resolve) => {
        release.push(() => resolve({ ok: true, body: {} }));
      });
    const open = Array.from({ length: 12 }, () => post('/api/approvals', '{}'));
    let refused = 0;
    const allRefused = new Promise<void>((resolve) => {
      for (const response of open)
        void response.then(({ status }) => {
          if (status === 429) refused += 1;
          if (refused === 4) resolve();
        });
    });
    // Four are rejected immediately while the other eight wait.
    await Promise.all([broker.until(() => release.length === 8), allRefused]);
    for (const go of release) go();
    const statuses = (await Promise.all(open)).map(({ status }) => status).sort();
    expect(statuses).toEqual([...Array(8).fill(200), ...Array(4).fill(429)]);
  });

  test('rejects TLS 1.2', async () => {
    const refused = await new Promise<string>((resolve) => {
      const socket = connectTls({
        host: '127.0.0.1',
        port,
        servername: 'localhost',
        ca: pki.rootPem,
        maxVersion: 'TLSv1.2',
      });
      socket.on('secureConnect', () => resolve('let in'));
      socket.on('error', (error) => resolve(error.message));
    });
    expect(refused).not.toBe('let in');
  });
});

test("opens no port for the approvers' web pages unless one is configured", async () => {
  const other = await startFakeBroker({ role: 'control' }, 1, pki);
  expect(other.gateway.pagesPort).toBeUndefined();
  await other.stop();
});

test('a restarted gateway serves pages on the same port, and signals the broker to drop sessions', async () => {
  const [before] = broker.gateway.processes();
  process.kill(before?.pid ?? 0, 'SIGKILL');
  await broker.until(() => {
    const [now] = broker.gateway.processes();
    return now?.isListening === true && now.pid !== before?.pid;
  });
  expect(gone).toBe(1);
  expect((await ask('/')).status).toBe(200);
});
