import { X509Certificate } from 'node:crypto';
import { appendFile, readFile, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { METHODS } from '../../../broker/base/methods.ts';
import { REASONS } from '../../../broker/proto/reasons.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { operator, rawCall, rawClient, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { samplesOf } from '../../fakes/monitoring/scraper.ts';

let instance: RunningInstance;
let file: string;

beforeAll(async () => {
  instance = await startInstance({
    prepare: (directory) =>
      appendFile(
        join(directory, 'lastmile.yaml'),
        '\ntelemetry: { metrics_file: lastmile.prom, interval: 1h }\n',
      ),
  });
  file = join(instance.directory, 'lastmile.prom');
});

afterAll(() => instance?.stop());

/** Sends the string `chosen` in every caller-controlled field. */
async function callWithChosenNames(): Promise<void> {
  const raw = rawClient(instance, 'payments', 'target');
  await using client = await workload(instance, 'payments');
  try {
    const headers = { 'lastmile-credential': 'chosen', 'user-agent': 'chosen' };
    for (const path of ['/lastmile.v1.KeyUse/chosen"} 1', '/chosen/Sign', '/lastmile.v1.KeyUse/Mac'])
      expect((await rawCall(raw, path, Buffer.from('chosen'), 30_000, headers)).code).not.toBe(0);
    await rawCall(raw, '/grpc.health.v1.Health/Check', Buffer.from('\n\x06chosen'));
    for (const key of ['chosen/key', 'chosen"} 1\nlastmile_serving{a="'])
      await refusal(client.getPublicKey({ key }));
  } finally {
    raw.close();
  }
}

it('metrics count requests, and contain no workload, key or caller-controlled text', async () => {
  await using admin = await operator(instance);
  await admin.admin('Freeze', { kind: 'workload', subject: 'spiffe://example.org/chosen', reason: 'chosen' });
  await callWithChosenNames();
  expect((await stat(file)).isFile(), 'before the first request').toBe(true);
  const client = await workload(instance, 'payments');
  try {
    const message = Buffer.from('a message');
    await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message });
    await client.signStream().sign({ key: 'payments/jwt', algorithm: 'ES256', message });
    await refusal(client.sign({ key: 'billing/invoices', algorithm: 'ES256', message }));
    await refusal(client.signStream().sign({ key: 'billing/invoices', algorithm: 'ES256', message }));
  } finally {
    client.close();
  }
  // A clean shutdown writes the final metrics.
  expect(await instance.end()).toBe(0);
  const text = await readFile(file, 'utf8');
  const value = (name: string, ...labels: string[]): number | undefined => {
    const line = text
      .split('\n')
      .find((each) => each.startsWith(name) && labels.every((label) => each.includes(label)));
    return line === undefined ? undefined : Number(line.slice(line.lastIndexOf(' ') + 1));
  };
  for (const method of ['method="KeyUse.Sign"', 'method="KeyUse.SignStream"']) {
    expect(value('lastmile_requests_total', method, 'outcome="OK"')).toBe(1);
    expect(value('lastmile_requests_total', method, 'outcome="POLICY_DENIED"')).toBe(1);
    expect(value('lastmile_request_duration_seconds_count', method)).toBe(2);
  }
  expect(value('lastmile_log_entries')).toBeGreaterThan(4);
  expect(value('lastmile_serving'), 'after its end').toBe(0);
  expect(value('lastmile_token_sessions', 'token="a"')).toBeGreaterThan(0);
  expect(value('lastmile_freezes', 'kind="workload"')).toBe(1);
  const shown = new X509Certificate(await readFile(join(instance.directory, 'pki/broker.crt')));
  expect(value('lastmile_certificate_expiry_timestamp_seconds', 'source="broker.certificate"')).toBe(
    shown.validToDate.getTime() / 1000,
  );
  const { blocks, bsize } = await statfs(instance.directory);
  expect(value('lastmile_disk_size_bytes', 'directory="log"')).toBe(blocks * bsize);

  expect(text).not.toMatch(/spiffe:|payments|billing|chosen/);
  const known = [...METHODS.map(({ service, name }) => `${service}.${name}`), ...REASONS, 'OK'];
  const told = samplesOf(text).flatMap(({ labels: { method, outcome } }) => [
    method ?? 'OK',
    outcome ?? 'OK',
  ]);
  expect(told).toEqual(expect.arrayContaining(['KeyUse.Mac', 'KeyUse.GetPublicKey']));
  expect(told.filter((one) => !known.includes(one))).toEqual([]);
});
