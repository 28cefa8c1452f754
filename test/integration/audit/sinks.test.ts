// One broker with a sink of each format. The cases follow one another.

import { once } from 'node:events';
import { chmodSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  refusal,
  status,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';

const out = mkdtempSync(join(tmpdir(), 'lastmile-sink-'));
const file = join(out, 'audit.jsonl');
const received = { otlp: '', syslog: '' };
let authorization = 'Bearer first';
let isSyslogDown = false;
const collector = createHttpServer((request, response) => {
  const chunks: Buffer[] = [];
  request.on('data', (chunk: Buffer) => chunks.push(chunk));
  request.on('end', () => {
    if (request.url === '/v1/logs' && request.headers.authorization === authorization)
      received.otlp += gunzipSync(Buffer.concat(chunks));
    else response.statusCode = 401;
    response.end('{}');
  });
});
const syslog = createServer((socket) => {
  if (isSyslogDown) return void socket.resetAndDestroy();
  socket
    .on('error', () => socket.destroy())
    .on('data', (chunk) => {
      received.syslog += chunk;
    });
});

let instance: RunningInstance;
let admin: Awaited<ReturnType<typeof operator>>;
let payments: Awaited<ReturnType<typeof workload>>;
const sign = () => payments.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('m') });

/** Each receiver has the first `size` entries, in order once duplicates are dropped. */
function expectComplete(size: number): void {
  for (const text of [received.otlp, received.syslog, readFileSync(file, 'utf8')]) {
    const leaves = new Set([...text.matchAll(/"leaf\\?":(\d+)/g)].map(([, leaf]) => Number(leaf)));
    expect([...leaves].slice(0, size)).toEqual([...Array(size).keys()]);
  }
}

async function untilComplete(): Promise<void> {
  const { logSize } = await status(admin);
  await untilStatus(admin, ({ sinks }) =>
    sinks.every(({ state, nextLeaf }) => state === 'ok' && nextLeaf >= logSize),
  );
  expectComplete(logSize);
}

beforeAll(async () => {
  chmodSync(out, 0o1777);
  for (const server of [collector, syslog]) await once(server.listen(0, '127.0.0.1'), 'listening');
  const [otlpPort, syslogPort] = [collector, syslog].map((server) => (server.address() as AddressInfo).port);
  const sinks = [
    { name: 'siem', format: 'syslog', url: `tcp://127.0.0.1:${syslogPort}`, max_lag: '1s' },
    { name: 'otel', format: 'otlp', url: `http://127.0.0.1:${otlpPort}`, headers_file: 'headers' },
    { name: 'file', format: 'jsonl', file, mandatory: true },
  ].map((sink) => ({ ...sink, interval: '100ms' }));
  instance = await startInstance({
    prepare: async (directory) => {
      await putFile({ directory }, 'headers', `Authorization: ${authorization}\n`);
      await editYaml({ directory }, (yaml) => {
        yaml.setIn(['audit', 'sinks'], sinks);
        yaml.set('telemetry', { metrics_file: 'lastmile.prom', interval: '1s' });
      });
    },
  });
  admin = await operator(instance);
  payments = await workload(instance, 'payments', { maxAttempts: 1 });
});
afterAll(async () => {
  for (const open of [admin, payments, collector, syslog]) open?.close();
  await instance?.stop();
  rmSync(out, { recursive: true });
});

it('each sink gets the whole log', untilComplete);

it('reports a dead sink, keeps serving, and loses nothing when the egress process is killed', async () => {
  isSyslogDown = true;
  await sign();
  const { state, warnings, processes } = await untilStatus(
    admin,
    ({ sinks: [siem] }) => siem!.state === 'failing' && siem!.lagSeconds >= 1,
  );
  expect(state).toBe('serving');
  expect(warnings).toContainEqual(expect.stringMatching(/^sink siem is failing: E[A-Z]+; \d+ entr/));
  const metrics = () => readFileSync(join(instance.directory, 'lastmile.prom'), 'utf8');
  await vi.waitFor(() => expect(metrics()).toMatch(/^lastmile_sink_ok\{sink="siem".*\} 0$/m), 20_000);
  const before = await editYaml(instance, (yaml) => yaml.setIn(['audit', 'sinks', 0, 'mandatory'], true));
  await expect(reload(admin)).rejects.toThrow('has not caught up');
  await putFile(instance, 'lastmile.yaml', before);
  process.kill(processes.find(({ role }) => role === 'courier')!.pid, 'SIGKILL');
  await sign();
  isSyslogDown = false;
  await untilComplete();
});

it('reloads a sink credential, and rejects a malformed one without quoting it', async () => {
  await putFile(instance, 'headers', 'Bearer second\n');
  await expect(reload(admin)).rejects.toThrow(
    /sink otel: line 1 of `headers_file` is not `Name: value`; correct the file/,
  );
  authorization = 'Bearer second';
  await putFile(instance, 'headers', `Authorization: ${authorization}\n`);
  await reload(admin);
  await untilComplete();
});

it("a configuration reload warns if the broker cannot connect to a sink's new address", async () => {
  const host = `127.0.0.1:${(collector.address() as AddressInfo).port}`;
  const before = await editYaml(instance, (yaml) =>
    yaml.setIn(['audit', 'sinks', 0, 'url'], `tls://${host}`),
  );
  const warning = expect.stringContaining(`audit.sinks[siem]: cannot connect to ${host}: `);
  expect((await reload(admin)).warnings).toContainEqual(warning);
  await putFile(instance, 'lastmile.yaml', before);
  expect((await reload(admin)).warnings).not.toContainEqual(warning);
  await untilComplete();
});

it('a lagging mandatory sink stops key use, and the refusals do not grow its backlog', async () => {
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'sinks', 0, 'mandatory'], true));
  await vi.waitFor(() => reload(admin), { timeout: 20_000, interval: 500 });
  isSyslogDown = true;
  await refusal(payments.sign({ key: 'billing/invoices', algorithm: 'ES256', message: Buffer.from('m') }));
  const { notServing } = await untilStatus(
    admin,
    ({ state, sinks }) => state === 'not-serving' && sinks[0]!.state === 'failing',
  );
  expect(notServing).toEqual([expect.stringContaining('the mandatory sink siem')]);
  for (let i = 0; i < 3; i++)
    expect(await refusal(sign())).toMatchObject({ reason: 'AUDIT_UNAVAILABLE', performed: 'no' });
  expect((await entries(admin)).filter(({ reason }) => reason === 'AUDIT_UNAVAILABLE')).toHaveLength(1);
  isSyslogDown = false;
  await untilComplete();
  await vi.waitFor(sign, 20_000);
});
