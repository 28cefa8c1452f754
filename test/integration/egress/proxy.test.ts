// Every kind of outbound connection, from the real fetcher and egress processes through a CONNECT proxy on loopback.

import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer as createTlsServer } from 'node:tls';
import { afterAll, beforeEach, expect, onTestFinished, test } from 'vitest';
import { openExporter } from '../../../broker/api/egress/child/sinks/exporter.ts';
import { startEgressProcess } from '../../../broker/api/egress/parent/egress-supervisor.ts';
import { DEFAULT_RETRIES } from '../../../broker/api/egress/protocol.ts';
import { Fetcher } from '../../../broker/identity/bundles/fetcher/parent/fetcher.ts';
import { treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import { SOURCE, sentEntry, sinkCertificates, sinkOf } from '../../fakes/audit/sinks.ts';
import { textForms } from '../../fakes/commands/text-forms.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-egress-'));
const { caFile, certificateFile, keyFile } = await sinkCertificates(directory, 'receiver');
const [ca, cert, key] = [caFile, certificateFile, keyFile].map((file) => readFileSync(file, 'utf8'));
const [tunnels, requests] = [[], []];
let connectStatus = 200;

const receiver = createHttpsServer({ cert, key }, (request, response) => {
  requests.push(`${request.url} ${request.headers.authorization ?? ''}`.trim());
  request.resume().on('end', () => response.end('OK'));
});
const syslog = createTlsServer({ cert, key }, (socket) => socket.resume());
const proxy = createServer().on('connect', ({ url }, socket) => {
  tunnels.push(url);
  socket.on('error', () => undefined).write(`HTTP/1.1 ${connectStatus} Status\r\n\r\n`);
  if (connectStatus !== 200) return socket.end();
  const onward = connect(Number(url.split(':')[1]), '127.0.0.1').on('error', () => socket.destroy());
  socket.pipe(onward).pipe(socket);
});
const servers = [receiver, syslog, proxy];
await Promise.all(servers.map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
const [https, tls] = servers.map((server) => `localhost:${server.address().port}`);
const egress = { proxy: `http://127.0.0.1:${proxy.address().port}`, noProxy: [] };
const fetcher = new Fetcher(undefined, () => undefined);
const get = async (options, url = `https://${https}/keys`) =>
  String(await fetcher.fetch(url, { ca, egress, maxBytes: 100, timeoutMs: 60_000, ...options }));

beforeEach(() => {
  [tunnels.length, requests.length, connectStatus] = [0, 0, 200];
});
afterAll(async () => {
  await fetcher.close();
  for (const server of servers) server.close();
  rmSync(directory, { recursive: true });
});

test('outbound HTTPS requests for trust material use the proxy unless no_proxy lists the server', async () => {
  expect(await get({ bearerToken: 'token' })).toBe('OK');
  await get({ spiffeId: 'spiffe://example.org/siem' });
  await get({ egress: { ...egress, noProxy: ['localhost'] } });
  expect([tunnels, requests]).toEqual([
    [https, https],
    ['/keys Bearer token', '/keys', '/keys'],
  ]);
});

test('the server is verified through the tunnel before anything is sent', async () => {
  await expect(get({ ca: undefined })).rejects.toThrow('certificate');
  await expect(get({}, `https://${https.replace('localhost', '127.0.0.1')}/`)).rejects.toThrow(
    'does not match',
  );
  await expect(get({ spiffeId: 'spiffe://example.org/other' })).rejects.toThrow('the server is');
  expect([tunnels.length, requests]).toEqual([3, []]);
});

test('if the proxy refuses, disconnects or stalls, the error names the proxy and no direct connection is attempted', async () => {
  connectStatus = 403;
  await expect(get()).rejects.toThrow(/^egress.proxy 127.0.0.1:\d+: status 403 to CONNECT localhost/);
  for (const [behave, timeoutMs, why] of [
    [(socket) => socket.end(), 60_000, /^egress.proxy .*: ECONNRESET/],
    [(socket) => socket.on('error', () => undefined).resume(), 200, /^egress.proxy .*: no answer in time/],
  ]) {
    const broken = createServer().on('connect', (_request, socket) => behave(socket));
    await once(broken.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void broken.close());
    const through = { ...egress, proxy: `http://127.0.0.1:${broken.address().port}` };
    await expect(get({ egress: through, timeoutMs })).rejects.toThrow(why);
  }
  expect(requests).toEqual([]);
});

test('syslog over TLS uses the proxy', async () => {
  const sink = sinkOf({ format: 'syslog', url: `tls://${tls}`, caFile, timeoutMs: 60_000 });
  await openExporter(sink, SOURCE, egress)([sentEntry(0)]);
  expect(tunnels).toEqual([tls]);
});

test.each(textForms('N\n').map(([form], i) => [form, i]))(
  'reads TLS and secret files saved as %s, and proxies webhook, audit sink, witness and OTLP traffic',
  async (_form, i) => {
    const put = (name, text) => {
      const file = join(directory, `${name}-${i}`);
      writeFileSync(file, textForms(`${text.trim()}\n`)[i][1]);
      return file;
    };
    const files = {
      caFile: put('ca', ca),
      certificateFile: put('certificate', cert),
      keyFile: put('key', key),
      headersFile: put('headers', 'X-Team: a\nAuthorization: Bearer token'),
    };
    const secretFile = put('secret', 'a secret of at least 24 bytes');
    const [url, timeoutMs] = [`https://${https}`, 60_000];
    const courier = startEgressProcess({
      configuration: {
        ...DEFAULT_RETRIES,
        giveUpAfterMs: 600_000,
        egress,
        destinations: [
          {
            kind: 'webhook',
            name: 'chat',
            events: ['rotation.late'],
            url: `${url}/hook`,
            secretFile,
            caFile: files.caFile,
            timeoutMs,
          },
        ],
        sinks: { source: SOURCE, all: [sinkOf({ format: 'otlp', url, ...files, timeoutMs })] },
        witnesses: { urls: [url], caFile: files.caFile, timeoutMs },
        collector: { url, ...files, timeoutMs },
        serviceFiles: Object.values(files),
      },
      queueDirectory: join(directory, `queue-${i}`),
      user: undefined,
      root: treeRoot(),
      log: () => undefined,
    });
    onTestFinished(() => courier.stop());
    const call = (method, request, body) =>
      courier.call(method, request, { body: Buffer.from(body), timeoutMs });
    await call('witness.add-checkpoint', { url }, 'old 0\n');
    await call('otlp.post', { signal: 'traces' }, '');
    await call(
      'sink.put',
      { sink: 'siem' },
      '{"kind":"key-use","leaf":0,"salt":"a","time":"2026-03-01T12:00:00.000Z"}\n',
    );
    await courier.enqueueNotification({
      id: 'late-0001',
      type: 'rotation.late',
      timestamp: new Date().toISOString(),
      data: {},
    });
    await expect
      .poll(() => requests.toSorted(), { timeout: 60_000 })
      .toEqual(['/add-checkpoint', '/hook', '/v1/logs Bearer token', '/v1/traces Bearer token']);
    expect(tunnels).toEqual(Array(4).fill(https));
  },
);
