/** Tests `listen.metrics` over one broker's lifetime. The tests run in order, and the last one stops it. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { reissueCertificate } from '../../../broker/server/ca/pki.ts';
import { upgrade } from '../../fakes/instance/builds.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  operator,
  rawCall,
  rawClient,
  status,
  tokenOf,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { lastmileJson } from '../../fakes/instance/instance-people.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';
import { probe, scrapeValue } from '../../fakes/monitoring/scraper.ts';

const SIGNED = 'lastmile_requests_total{method="KeyUse.Sign",outcome="OK"}';
const OK = [200, 'ok\n'];

let instance: RunningInstance;
beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      await editYaml({ directory }, (yaml) => {
        yaml.setIn(['listen', 'metrics'], '127.0.0.1:0');
        yaml.set('telemetry', yaml.createNode({ interval: '1s' }));
      });
    },
  });
});
afterAll(() => instance?.stop());

const soon = <T>(ask: () => Promise<T>) => expect.poll(ask, { timeout: 30_000, interval: 50 });

async function sign(): Promise<void> {
  await using client = await workload(instance, 'payments');
  await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('x') });
}

async function gatewayProcess() {
  await using admin = await operator(instance);
  return (await status(admin)).processes.find(({ role }) => role === 'metrics-gateway')!;
}

it('serves probes and metrics from an unprivileged process once the broker is ready', async () => {
  expect([await probe(instance, '/livez'), await probe(instance, '/readyz')]).toEqual([OK, OK]);
  expect(await scrapeValue(instance, 'lastmile_serving')).toBe(1);
  await sign();
  await soon(() => scrapeValue(instance, SIGNED)).toBe(1);
  const { pid } = await gatewayProcess();
  const uid = process.getuid!() || 64_007;
  expect(readFileSync(`/proc/${pid}/status`, 'utf8')).toContain(`Uid:\t${uid}\t${uid}\t${uid}`);
});

it('counts a call that the gateway rejected before it reached the broker', async () => {
  const raw = rawClient(instance, 'payments', 'target');
  onTestFinished(() => raw.close());
  const tooLarge = await rawCall(raw, '/lastmile.v1.KeyUse/Sign', Buffer.alloc(2_500_000), 30_000);
  expect(tooLarge.details).toContain('larger than 1 MiB');
  await soon(() => scrapeValue(instance, SIGNED.replace('OK', 'REQUEST_INVALID'))).toBe(1);
});

it('reports live but not ready while no token serves, with the same reason as `status`', async () => {
  await using admin = await operator(instance);
  for (const token of ['a', 'b']) {
    const stranded = tokenOf(await status(admin), token).soleKeys.length;
    await admin.admin('DrainToken', { token, reason: 'test', stranded });
  }
  await soon(() => probe(instance, '/readyz')).toEqual([503, `${(await status(admin)).notServing[0]}\n`]);
  expect(await probe(instance, '/livez')).toEqual(OK);
  await soon(() => scrapeValue(instance, 'lastmile_serving')).toBe(0);
  for (const token of ['a', 'b']) await admin.admin('UndrainToken', { token, reason: 'test' });
  await soon(() => probe(instance, '/readyz')).toEqual(OK);
});

it('is not ready once its certificate has expired, and recovers with a renewed one', async () => {
  const read = (name: string) => readFileSync(join(instance.directory, name), 'utf8');
  const file = (parse(read('lastmile.yaml')) as { broker: { certificate: string } }).broker.certificate;
  const ca = { certificatePem: read('pki/ca.crt'), keyPem: read('pki/ca.key') };
  const valid = read(file);
  await putFile(instance, file, await reissueCertificate(ca, valid, Date.now(), 6_000));
  await soon(() => probe(instance, '/readyz')).toEqual([
    503,
    expect.stringContaining("the broker's certificate is not valid"),
  ]);
  expect(await probe(instance, '/livez')).toEqual(OK);
  await putFile(instance, file, valid);
  await soon(() => probe(instance, '/readyz')).toEqual(OK);
});

it('exports the time of the last backup', async () => {
  const lastBackup = () => scrapeValue(instance, 'lastmile_backup_timestamp_seconds');
  expect(await lastBackup()).toBe(0);
  const config = join(instance.directory, 'lastmile.yaml');
  const args = ['backup', 'create', join(instance.directory, 'backup'), '--config', config];
  const { createdAt } = await lastmileJson<{ createdAt: string }>(instance, args);
  await soon(lastBackup).toBe(Date.parse(createdAt) / 1000);
});

it('liveness and readiness probes return 503 while the broker is suspended by SIGSTOP, even during a connection flood', async () => {
  process.kill(instance.pid, 'SIGSTOP');
  onTestFinished(() => void process.kill(instance.pid, 'SIGCONT'));
  const silent = Array.from({ length: 400 }, () => connect(instance.metricsPort!, '127.0.0.1').resume());
  onTestFinished(() => silent.forEach((socket) => void socket.destroy()));
  // The connections exceed the limit, so the oldest are evicted to admit a probe.
  await Promise.all(silent.slice(0, 100).map((socket) => once(socket, 'close')));
  const storm = await Promise.all(Array.from({ length: 100 }, () => probe(instance, '/metrics')));
  expect(storm.filter(([code]) => code !== 200 && code !== 503)).toEqual([]);
  const hangs = [503, expect.stringContaining('it is hung or stopped')];
  await soon(() => probe(instance, '/livez')).toEqual(hangs);
  expect([await probe(instance, '/readyz'), await probe(instance, '/metrics')]).toEqual([hangs, hangs]);
  process.kill(instance.pid, 'SIGCONT');
  await soon(() => probe(instance, '/readyz')).toEqual(OK);
});

it('keeps counters across a metrics process restart and a configuration reload', async () => {
  process.kill((await gatewayProcess()).pid, 'SIGKILL');
  await instance.says(/"process":"metrics-gateway".*gateway ended|gateway ended.*metrics-gateway/);
  expect(await probe(instance, '/readyz')).toEqual(OK);
  await editYaml(instance, (yaml) => yaml.setIn(['telemetry', 'metrics_file'], 'lastmile.prom'));
  await using admin = await operator(instance);
  await reload(admin);
  await sign();
  await soon(() =>
    scrapeValue(instance, 'lastmile_request_duration_seconds_count{method="KeyUse.Sign"}'),
  ).toBe(2);
});

it("stays ready throughout an upgrade, then serves the new broker's metrics", async () => {
  const before = await gatewayProcess();
  const answers = new Set<string>();
  let isOver = false;
  const upgraded = upgrade(instance).finally(() => {
    isOver = true;
  });
  while (!isOver) {
    answers.add(String(await probe(instance, '/readyz')));
    await pause(10);
  }
  expect(await upgraded).toMatchObject({ code: 0 });
  expect([...answers]).toEqual([String(OK)]);
  expect((await gatewayProcess()).pid).not.toBe(before.pid);
  await sign();
  await soon(() => scrapeValue(instance, SIGNED)).toBe(1);
});

it('is live but not ready during a drain, and exits with the broker', async () => {
  await using admin = await operator(instance);
  await admin.admin('DrainBroker', { reason: 'test', afterSeconds: 3600 });
  await soon(() => probe(instance, '/readyz')).toEqual([503, 'the broker is shutting down\n']);
  expect(await probe(instance, '/livez')).toEqual(OK);
  expect(await instance.end()).toBe(0);
  await expect(probe(instance, '/livez')).rejects.toMatchObject({ code: 'ECONNREFUSED' });
});
