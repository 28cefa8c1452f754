// A broker and an application with the OpenTelemetry SDK export to one collector. The tests run in order.

import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { isDeepStrictEqual, promisify } from 'node:util';
import * as openTelemetry from '@opentelemetry/api';
import { ProtobufTraceSerializer } from '@opentelemetry/otlp-transformer';
import { NodeSDK } from '@opentelemetry/sdk-node';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { codec } from '../../../broker/proto/codec.ts';
import { sinkCertificates } from '../../fakes/audit/sinks.ts';
import { MAIN, type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  rawCall,
  rawClient,
  refusal,
  status,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';
import { Collector, partialSuccess, type Span, spansIn } from './collector.ts';

const PATIENTLY = { timeout: 30_000, interval: 25 };
const REQUEST = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') };
const applicationSpans: Span[] = [];
const nothing = async (): Promise<void> => undefined;
const sdk = new NodeSDK({
  serviceName: 'shop',
  spanProcessors: [
    {
      onStart: () => undefined,
      onEnd: (span) =>
        void applicationSpans.push(...spansIn(ProtobufTraceSerializer.serializeRequest([span])!)),
      forceFlush: nothing,
      shutdown: nothing,
    },
  ],
  metricReaders: [],
  logRecordProcessors: [],
  autoDetectResources: false,
});

let collector: Collector;
let instance: RunningInstance;
let admin: Awaited<ReturnType<typeof operator>>;
let payments: Awaited<ReturnType<typeof workload>>;

/** Runs `act` within a span of the application. @returns the id of its trace */
function traced(act: () => Promise<unknown>): Promise<string> {
  return openTelemetry.trace.getTracer('shop').startActiveSpan('checkout', async (span) => {
    await act();
    span.end();
    return span.spanContext().traceId;
  });
}

async function spansOf(id: string, requests = 1): Promise<Span[]> {
  const spans = () => [...applicationSpans, ...collector.spans].filter(({ traceId }) => traceId === id);
  const ofGateway = () => spans().filter(({ resource }) => resource['service.name'] === 'lastmile-gateway');
  await vi.waitFor(() => expect(ofGateway()).toHaveLength(requests), PATIENTLY);
  return spans();
}

/** Each span below its parent, as a viewer shows it. */
function tree(spans: readonly Span[], parent = '', indent = ''): string[] {
  return spans
    .filter(({ parentSpanId }) => parentSpanId === parent)
    .flatMap(({ resource, name, kind, error, spanId }) => [
      `${indent}${resource['service.name']}: ${name} ${kind}${error === undefined ? '' : ` ${error}`}`,
      ...tree(spans, spanId, `${indent}  `),
    ]);
}

async function configure(path: readonly string[], value: unknown): Promise<void> {
  await editYaml(instance, (yaml) => yaml.setIn(['telemetry', ...path], value));
  await reload(admin);
}

async function warning(pattern: RegExp): Promise<string | undefined> {
  const matches = (one: string): boolean => pattern.test(one);
  return (await untilStatus(admin, ({ warnings }) => warnings.some(matches), 30_000)).warnings.find(matches);
}

beforeAll(async () => {
  sdk.start();
  // If the broker honoured these variables, this collector would receive nothing.
  vi.stubEnv('OTEL_SDK_DISABLED', 'true');
  vi.stubEnv('OTEL_SERVICE_NAME', 'from-the-environment');
  vi.stubEnv('OTEL_EXPORTER_OTLP_ENDPOINT', 'http://127.0.0.1:1');
  instance = await startInstance({
    prepare: async (directory) => {
      const files = await sinkCertificates(directory, 'collector');
      const [ca, cert, key] = Object.values(files).map((file) => readFileSync(file, 'utf8'));
      collector = new Collector({ ca, cert, key, requestCert: true });
      collector.authorization = 'Bearer first';
      await collector.listen();
      await putFile({ directory }, 'headers', 'Authorization: Bearer first\n');
      const otlp = {
        url: collector.url.replace('127.0.0.1', 'localhost'),
        ca: files.caFile,
        certificate: files.certificateFile,
        key: files.keyFile,
        headers_file: 'headers',
      };
      const telemetry = { otlp, traces: { ratio: 0 }, interval: '1s' };
      await editYaml({ directory }, (yaml) => yaml.set('telemetry', yaml.createNode(telemetry)));
    },
  });
  [admin, payments] = await Promise.all([
    operator(instance),
    workload(instance, 'payments', { openTelemetry }),
  ]);
});

afterAll(async () => {
  vi.unstubAllEnvs();
  admin?.close();
  payments?.close();
  await instance?.stop();
  collector?.close();
  await sdk.shutdown();
});

describe('a trace', () => {
  const ids = { sign: '', stream: '', encrypt: '', denied: '', rejected: '' };
  let leafIndex = -1;
  let [before, after] = [0n, 0n];

  // Send all requests up front, because spans are exported once a second.
  beforeAll(async () => {
    before = BigInt(Date.now() - 1000) * 1_000_000n;
    ids.sign = await traced(async () => {
      leafIndex = (await payments.sign(REQUEST)).log.leafIndex;
    });
    after = BigInt(Date.now() + 1000) * 1_000_000n;
    await using stream = payments.signStream();
    await stream.sign(REQUEST);
    ids.stream = await traced(() =>
      Promise.all([stream.sign(REQUEST), refusal(stream.sign({ ...REQUEST, key: 'billing/x' }))]),
    );
    let ciphertext: Uint8Array = new Uint8Array();
    ids.encrypt = await traced(async () => {
      ({ ciphertext } = await payments.encrypt({ key: 'payments/data', plaintext: Buffer.from('a secret') }));
    });
    ids.denied = await traced(() => refusal(payments.sign({ ...REQUEST, key: 'billing/invoices' })));
    ids.rejected = await traced(() =>
      refusal(payments.decrypt({ key: 'payments/data', ciphertext, associatedData: Buffer.from('other') })),
    );
  });

  it('covers the client, gateway, broker and worker for a Sign request', async () => {
    expect(tree(await spansOf(ids.sign))).toEqual([
      'shop: checkout INTERNAL',
      '  shop: lastmile.v1.KeyUse/Sign CLIENT',
      '    lastmile-gateway: lastmile.v1.KeyUse/Sign SERVER',
      '      lastmile: KeyUse.Sign SERVER',
      '        lastmile: token CLIENT',
      '          lastmile-token-worker: C_Sign SERVER',
      '        lastmile: verify INTERNAL',
      '        lastmile: entry INTERNAL',
    ]);
  });

  it('nests the timestamps of gateway, broker and worker spans', async () => {
    const ours = (await spansOf(ids.sign)).filter(({ resource }) => resource['service.name'] !== 'shop');
    const [gateway, broker, token, worker] = [
      'lastmile.v1.KeyUse/Sign',
      'KeyUse.Sign',
      'token',
      'C_Sign',
    ].map((wanted) => ours.find(({ name }) => name === wanted)!);
    const inwards = [gateway!, broker!, token!, worker!];
    const moments = [
      before,
      ...inwards.map(({ start }) => start),
      ...inwards.map(({ end }) => end).reverse(),
      after,
    ];
    expect(moments).toEqual([...new Set(moments)].sort((a, b) => Number(a - b)));
  });

  it('links the trace and the audit entry in both directions', async () => {
    const spans = await spansOf(ids.sign);
    const attributes = (wanted: string) => spans.find(({ name }) => name === wanted)?.attributes;
    expect(attributes('KeyUse.Sign')).toEqual({ 'lastmile.log.leaf_index': leafIndex });
    expect(attributes('token')).toEqual({ 'lastmile.token': expect.stringMatching(/^[ab]$/) });
    await using auditor = await operator(instance, 'auditor');
    const found = await entries(auditor, { key: 'payments/jwt' });
    expect(found.find(({ leaf }) => leaf === leafIndex)).toMatchObject({ traceId: ids.sign });
  });

  it("nests the gateway and broker spans of each SignStream message under its client span, with that message's outcome", async () => {
    expect(tree(await spansOf(ids.stream, 2)).filter((line) => line.includes('SignStream'))).toEqual(
      expect.arrayContaining(
        ['', ' POLICY_DENIED'].flatMap((error) => [
          `  shop: lastmile.v1.KeyUse/SignStream CLIENT${error}`,
          `    lastmile-gateway: lastmile.v1.KeyUse/SignStream SERVER${error}`,
          `      lastmile: KeyUse.SignStream SERVER${error}`,
        ]),
      ),
    );
  });

  it("shows an attempt's PKCS#11 call, and a peer's decryption as its check", async () => {
    expect(tree(await spansOf(ids.encrypt)).slice(4, 7)).toEqual([
      '        lastmile: token CLIENT',
      '          lastmile-token-worker: C_Encrypt SERVER',
      '        lastmile: verify INTERNAL',
    ]);
  });

  it('records the refusal reason that the caller received', async () => {
    const spans = await spansOf(ids.denied);
    expect(tree(spans).slice(3)).toEqual([
      '      lastmile: KeyUse.Sign SERVER POLICY_DENIED',
      '        lastmile: entry INTERNAL',
    ]);
    expect(spans.filter(({ attributes }) => attributes['error.type'] === 'POLICY_DENIED')).toHaveLength(3);
  });

  it('does not reveal where decryption of a bad ciphertext failed', async () => {
    const spans = await spansOf(ids.rejected);
    expect(tree(spans).slice(3)).toEqual(['      lastmile: KeyUse.Decrypt SERVER CIPHERTEXT_REJECTED']);
    expect(spans.at(-1)?.attributes).toEqual({ 'error.type': 'CIPHERTEXT_REJECTED' });
  });

  it('contains no workload ID, key name, content or environment value', () => {
    const sent =
      Buffer.concat(collector.bodies).toString('latin1') +
      JSON.stringify(applicationSpans.map(({ attributes }) => attributes));
    expect(sent).toContain('C_Sign');
    expect(sent).not.toMatch(/payments|billing|spiffe:|a message|a secret|from-the-environment/);
  });
});

it('`lastmile sign --trace` exports its own spans and prints the trace ID', async () => {
  const at = (name: string): string => join(instance.directory, name);
  const env = {
    OTEL_EXPORTER_OTLP_ENDPOINT: collector.url.replace('127.0.0.1', 'localhost'),
    OTEL_EXPORTER_OTLP_HEADERS: 'authorization=Bearer%20first',
    OTEL_EXPORTER_OTLP_CERTIFICATE: at('collector.ca'),
    OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE: at('collector.crt'),
    OTEL_EXPORTER_OTLP_CLIENT_KEY: at('collector.key'),
  };
  const command = [
    'sign',
    'payments/jwt',
    at('policy.yaml'),
    '--as',
    'payments',
    '--timeout',
    '30',
    '--trace',
    '--algorithm=ES256',
  ];
  const { stderr } = await promisify(execFile)(
    process.execPath,
    [MAIN, ...command, '--instance', instance.directory],
    { env },
  );
  expect(stderr).not.toContain('could not export');
  expect(tree(await spansOf(/^trace (\w{32})$/m.exec(stderr)![1]!)).slice(0, 6)).toEqual([
    'lastmile-cli: sign INTERNAL',
    '  lastmile-cli: lastmile.v1.KeyUse/Sign CLIENT',
    '    lastmile-gateway: lastmile.v1.KeyUse/Sign SERVER',
    '      lastmile: KeyUse.Sign SERVER',
    '        lastmile: token CLIENT',
    '          lastmile-token-worker: C_Sign SERVER',
  ]);
});

it("honours a plain gRPC client's traceparent up to the per-workload limit", async () => {
  await configure(['traces', 'per_workload'], 1);
  const raw = rawClient(instance, 'payments', 'target');
  const request = codec<object, object>('lastmile.v1.SignRequest').encode(REQUEST);
  const send = async (traceparent: string): Promise<void> =>
    expect(await rawCall(raw, '/lastmile.v1.KeyUse/Sign', request, 30_000, { traceparent })).toMatchObject({
      code: 0,
    });
  const [unsampled, flood, parent] = ['a'.repeat(32), 'b'.repeat(32), 'c'.repeat(16)];
  const known = collector.spans.length;
  await Promise.all([send(`00-${unsampled}-${parent}-00`), send('x'.repeat(5000))]);
  const begun = performance.now();
  await Promise.all(Array.from({ length: 100 }, () => send(`00-${flood}-${parent}-01`)));
  const seconds = Math.ceil((performance.now() - begun) / 1000) + 1;
  raw.close();
  // Another workload has a separate limit.
  await using billing = await workload(instance, 'billing', { openTelemetry });
  await spansOf(await traced(() => refusal(billing.sign(REQUEST))));
  await vi.waitFor(
    () => expect(collector.spans.some(({ traceId }) => traceId === flood)).toBe(true),
    PATIENTLY,
  );
  const followed = collector.spans.slice(known).filter(({ parentSpanId }) => parentSpanId === parent);
  expect(new Set(followed.map(({ traceId }) => traceId))).toEqual(new Set([flood]));
  expect(followed.length).toBeLessThanOrEqual(seconds);
  await configure(['traces', 'per_workload'], 100);
});

describe('a collector', () => {
  const sign = () => traced(() => payments.sign(REQUEST));

  it('a hung collector delays no request, and spans are resent after a disconnect', async () => {
    const held = Promise.withResolvers<ServerResponse>();
    collector.misbehave = held.resolve;
    const first = await sign();
    const response = await held.promise;
    const second = await sign();
    collector.misbehave = (next) => next.destroy();
    response.destroy();
    expect(await warning(/accept traces/)).toMatch(
      /does not accept traces: ECONNRESET; 0 spans were dropped since the start; .*: start it, or correct url .* `lastmile config reload`$/,
    );
    expect((await status(admin)).state).toBe('serving');
    collector.misbehave = undefined;
    await Promise.all([spansOf(first), spansOf(second)]);
    await untilStatus(admin, ({ warnings }) => !warnings.join().includes('accept traces'));
  });

  it("counts rejected spans and reports the collector's reason", async () => {
    collector.misbehave = (response) => response.end(partialSuccess(2));
    await sign();
    expect(await warning(/accept traces/)).toMatch(
      /it rejects some: "words of the collector"; 2 spans were dropped since the start; see the collector's log: /,
    );
    collector.misbehave = undefined;
  });

  it('warns of rejected credentials, and recovers when headers_file is corrected', async () => {
    collector.authorization = 'Bearer second';
    await sign();
    expect(await warning(/traces: status 401/)).toMatch(
      /8 spans were dropped since the start; .*: correct headers_file/,
    );
    await putFile(instance, 'headers', 'Authorization: Bearer second\n');
    await reload(admin);
    await spansOf(await sign());
    expect(instance.output()).not.toContain('Bearer');
  });

  it('receives metrics, including the count of dropped spans', async () => {
    const value = (wanted: string, labels: object) =>
      collector.points.find(
        ({ name, attributes }) => name === wanted && isDeepStrictEqual(attributes, labels),
      )?.value;
    await vi.waitFor(
      () => expect(value('lastmile.otlp.dropped', { signal: 'traces', reason: 'rejected' })).toBe(8),
      PATIENTLY,
    );
    expect(value('lastmile.otlp.exported', { signal: 'traces' })).toBeGreaterThan(30);
    expect(value('lastmile.requests', { method: 'KeyUse.Decrypt', outcome: 'CIPHERTEXT_REJECTED' })).toBe(1);
    expect(value('lastmile.request.duration.seconds', { method: 'KeyUse.Sign' })).toBeGreaterThan(100);
    const { origin } = await status(admin);
    expect(collector.points[0]?.resource).toMatchObject({
      'service.name': 'lastmile',
      'service.instance.id': origin,
    });
  });
});

it('toggles tracing without a restart, and flushes spans at shutdown', async () => {
  await editYaml(instance, (yaml) => yaml.deleteIn(['telemetry', 'traces']));
  await reload(admin);
  const whileOff = await traced(() => payments.sign(REQUEST));
  await configure(['traces'], { ratio: 1 });
  const known = collector.spans.length;
  await using plain = await workload(instance, 'payments');
  await plain.mac({ key: 'payments/webhook', message: REQUEST.message });
  expect(await instance.end()).toBe(0);
  await vi.waitFor(
    () =>
      expect(tree(collector.spans.slice(known))).toContain('lastmile-gateway: lastmile.v1.KeyUse/Mac SERVER'),
    PATIENTLY,
  );
  expect(collector.spans.filter(({ traceId }) => traceId === whileOff)).toEqual([]);
});
