// Tests when a sink counts entries as delivered, against faulty receivers.

import { once } from 'node:events';
import { mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { createServer as createTlsServer } from 'node:tls';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { openExporter } from '../../../broker/api/egress/child/sinks/exporter.ts';
import { jsonLine } from '../../../broker/api/egress/child/sinks/formats.ts';
import { postJson } from '../../../broker/api/egress/child/webhook.ts';
import { ocsfLine } from '../../../broker/api/egress/ocsf/event.ts';
import type { SinkConfig } from '../../../broker/api/egress/sink-protocol.ts';
import { SOURCE, sentEntry, sinkCertificates, sinkOf } from '../../fakes/audit/sinks.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-sink-'));
afterAll(() => rmSync(directory, { recursive: true }));

const ENTRIES = [0, 1, 2, 3, 4].map((leaf) => sentEntry(leaf));
const LINES = ENTRIES.map((entry) => `${jsonLine(entry, SOURCE)}\n`).join('');
const send = async (sink: Partial<SinkConfig>) => await openExporter(sinkOf(sink), SOURCE)(ENTRIES);

async function portOf(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

it.each([
  ['closes the connection early', (socket: Socket) => socket.resume().end(), 'early', 10_000],
  [
    'resets the connection',
    (socket: Socket) => socket.on('data', () => socket.resetAndDestroy()),
    'ECONNRESET',
    10_000,
  ],
  ['reads nothing', (socket: Socket) => socket.unref(), 'no answer in time', 200],
])('fails delivery to a TCP receiver that %s', async (_how, behave, why, timeoutMs) => {
  await expect(
    send({ url: `tcp://127.0.0.1:${await portOf(createServer(behave))}`, timeoutMs }),
  ).rejects.toThrow(why);
});

it.each([
  [400, '{"message":"too old"}', { message: 'status 400: "too old"' }],
  [302, '', { message: 'status 302' }],
  [413, '', { message: 'status 413' }],
  [429, '', { retryAfterMs: 7_000 }],
])(
  'fails the delivery of audit entries if the OTLP collector responds with HTTP status %i and the body %s',
  async (status, answer, error) => {
    const server = createHttpServer((_request, response) =>
      response.writeHead(status, { 'retry-after': '7' }).end(answer),
    );
    await expect(
      send({ format: 'otlp', url: `http://127.0.0.1:${await portOf(server)}` }),
    ).rejects.toMatchObject(error);
  },
);

it.each([
  ['OK', [], undefined],
  ['{"partialSuccess":{"rejectedLogRecords":"2","errorMessage":"old"}}', [[2, ': "old"']], undefined],
  ['{"partialSuccess":{"rejectedLogRecords":5}}', [[5, '']], 'accepted no record'],
])(
  "an OTLP collector's HTTP 200 with the body %s counts as delivered, unless the sink is `mandatory` and rejected all records",
  async (answer, warnings, failure) => {
    const server = createHttpServer((_request, response) => response.end(answer));
    const sink = { format: 'otlp', url: `http://127.0.0.1:${await portOf(server)}` };
    const warned = [];
    await openExporter(sinkOf(sink), SOURCE)(ENTRIES, (...warning) => warned.push(warning));
    expect(warned).toEqual(warnings);
    const mandatory = await send({ ...sink, isMandatory: true }).catch(({ message }) => message);
    expect(mandatory).toEqual(failure && expect.stringContaining(failure));
  },
);

async function answering(type, body) {
  const server = createHttpServer((_request, response) =>
    response.writeHead(200, type ? { 'content-type': type } : {}).end(body),
  );
  return `http://127.0.0.1:${await portOf(server)}`;
}

const toSinks = (url) => ['jsonl', 'ocsf', 'otlp'].map((format) => send({ format, url }));
const toWebhook = (url) => postJson({ url, timeoutMs: 10_000 }, '{}');

it.each([
  ['text/html; charset=utf-8', '<!DOCTYPE html><title>Sign in</title>'],
  ['Text/HTML', 'Your session has expired'],
  ['application/xhtml+xml', '<?xml version="1.0"?><html xmlns="http://www.w3.org/1999/xhtml"></html>'],
])('HTTP 200 with a page of the type %s fails the delivery to sinks and webhooks', async (type, body) => {
  const url = await answering(type, body);
  const deliveries = [...toSinks(url), toWebhook(url)];
  await Promise.all(deliveries.map((delivery) => expect(delivery).rejects.toThrow('HTML page')));
});

it.each([
  [undefined, '<html>Sign in</html>'],
  ['text/plain', '\ufeff\n<!-- portal -->\n<HTML lang="en">'],
  ['application/json', '<script>location = "/login"</script>'],
])('a sink recognises a page that has the type %s', async (type, body) => {
  const deliveries = toSinks(await answering(type, body));
  await Promise.all(deliveries.map((delivery) => expect(delivery).rejects.toThrow('HTML page')));
});

it.each([
  ['text/html', ''],
  ['text/html; charset=utf-8', 'OK\n'],
  ['application/xml', '<?xml version="1.0"?><result>stored</result>'],
  ['application/json', '{"echo":"<html>"}'],
])('HTTP 200 with the type %s and the body %j counts as delivered', async (type, body) => {
  const url = await answering(type, body);
  expect(await Promise.all([...toSinks(url), toWebhook(url)])).toHaveLength(4);
});

it.each([
  ['/otlp', ['/otlp', '/otlp/v1/logs', '/otlp/v1/logs']],
  ['/ingest', ['/ingest', '/ingest']],
])(
  'an OTLP sink configured with the path %s appends /v1/logs only if that path returns 404',
  async (path, expected) => {
    const paths = [];
    const server = createHttpServer(({ url }, response) => {
      paths.push(url);
      response.writeHead(url === expected.at(-1) ? 200 : 404).end();
    });
    const url = `http://127.0.0.1:${await portOf(server)}${path}`;
    const exporter = openExporter(sinkOf({ format: 'otlp', url }), SOURCE);
    await exporter(ENTRIES);
    await exporter(ENTRIES);
    expect(paths).toEqual(expected);
  },
);

it('an HTTPS sink uses mutual TLS and splits oversized batches', async () => {
  const [ours, other] = [
    await sinkCertificates(directory, 'ours'),
    await sinkCertificates(directory, 'other'),
  ];
  const [ca, cert, key] = [ours.caFile, ours.certificateFile, ours.keyFile].map((file) => readFileSync(file));
  let received = '';
  const server = createHttpsServer({ ca, cert, key, requestCert: true }, async (request, response) => {
    const body = await text(request);
    if (body.length < LINES.length / 2) received += body;
    else response.statusCode = 413;
    response.end();
  });
  const url = `https://localhost:${await portOf(server)}`;
  await expect(send({ url, ...ours, caFile: other.caFile })).rejects.toThrow('certificate');
  await expect(send({ url, ...ours, keyFile: other.keyFile })).rejects.toThrow('does not match its `key`');
  await send({ url, ...ours });
  expect(received).toBe(LINES);
});

it("delivery to an audit sink over TLS succeeds only if the broker and the sink accept each other's certificates", async () => {
  const [ours, other] = [await sinkCertificates(directory, 'a'), await sinkCertificates(directory, 'b')];
  const [ca, cert, key] = [ours.caFile, ours.certificateFile, ours.keyFile].map((file) => readFileSync(file));
  let received = '';
  const server = createTlsServer({ ca, cert, key, requestCert: true }, (socket) =>
    socket.on('data', (chunk) => {
      received += chunk;
    }),
  );
  const url = `tls://localhost:${await portOf(server)}`;
  await expect(send({ url, ...other, caFile: ours.caFile })).rejects.toThrow();
  await expect(send({ url, ...ours, caFile: other.caFile })).rejects.toThrow('certificate');
  await expect(send({ ...ours, url: url.replace('localhost', '127.0.0.1') })).rejects.toThrow('altnames');
  await send({ url, ...ours });
  expect(received).toBe(LINES);
});

it('a file sink survives a partial line and rotation, and refuses symlinks and unrelated files', async () => {
  const [file, link] = [join(directory, 'audit.jsonl'), join(directory, 'link')];
  writeFileSync(file, '{"origin":"ex');
  await send({ file });
  await send({ file });
  renameSync(file, `${file}.1`);
  await send({ file });
  symlinkSync(file, link);
  await expect(send({ file: link })).rejects.toThrow('ELOOP');
  expect([readFileSync(`${file}.1`, 'utf8'), readFileSync(file, 'utf8')]).toEqual([
    `{"origin":"ex\n${LINES}${LINES}`,
    LINES,
  ]);
  for (const other of ['version: 1\n', '{\n  "target": ""\n}\n']) {
    writeFileSync(file, other);
    await expect(send({ file })).rejects.toThrow('something other than audit entries');
  }
});

it('an OCSF sink posts or appends events, and never mixes them with JSON lines in one file', async () => {
  const events = ENTRIES.map((entry) => `${ocsfLine(entry.text, SOURCE.origin)}\n`).join('');
  let posted = '';
  const receiver = createHttpServer(async (request, response) => {
    posted = `${request.url} ${request.headers['content-type']} ${await text(request)}`;
    response.end();
  });
  await send({ format: 'ocsf', url: `http://127.0.0.1:${await portOf(receiver)}/` });
  expect(posted).toBe(`/ application/x-ndjson ${events}`);

  const file = join(directory, 'audit.ocsf');
  await send({ format: 'ocsf', file });
  await send({ format: 'ocsf', file });
  await expect(send({ format: 'jsonl', file })).rejects.toThrow('in this format');
  expect(readFileSync(file, 'utf8')).toBe(events + events);
  writeFileSync(file, LINES);
  await expect(send({ format: 'ocsf', file })).rejects.toThrow('in this format');
});
