/** A broker's renewal loses its intermediate, in files and from the Workload API. Each test depends on the previous one. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { loadConfig } from '../../../broker/server/config/config.ts';
import { TlsReloader } from '../../../broker/server/reload/tls-reloader.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { bundleJson } from '../../fakes/identity/bundles.ts';
import { FakeWorkloadApi } from '../../fakes/identity/workload-api.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { operator, status, untilStatus, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';
import { probe, scrapeValue } from '../../fakes/monitoring/scraper.ts';
import { createTestPki, type IssuedSvid } from '../../fakes/pki.ts';

const BROKER = 'spiffe://example.org/lastmile/broker';
const root = await createTestPki({ trustDomain: 'example.org' });
const whole = await (await root.intermediate({ subject: 'CN=issuing' })).issue({ spiffeId: BROKER });
const leafOnly = { ...whole, certificatePem: whole.certificatePem.split(/(?=-----BEGIN)/)[0] };
const MISSING = 'neither the chain nor the trust bundle has the certificate of';
const agent = await FakeWorkloadApi.start();

let instance: RunningInstance;
const read = (name: string) => readFileSync(join(instance.directory, name), 'utf8');
const type = (...words: string[]) => typeIn(instance.directory, [...words, '--instance', instance.directory]);
const soon = <T>(ask: () => Promise<T>) => expect.poll(ask, { timeout: 30_000, interval: 50 });
const supply = ({ certificatePem, keyPem }: IssuedSvid) =>
  agent.set({ svids: [{ spiffeId: BROKER, certificate: certificatePem, key: keyPem }] });

const alarm = () =>
  scrapeValue(instance, 'lastmile_alarm_causes{id="broker-certificate-invalid",severity="critical"}');

async function install({ certificatePem, keyPem }: IssuedSvid): Promise<void> {
  await putFile(instance, 'pki/broker.key', keyPem);
  await putFile(instance, 'pki/broker.crt', certificatePem);
}

async function signOnNewConnection(): Promise<void> {
  await using client = await workload(instance, 'payments');
  await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') });
}

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      const roots = readFileSync(join(directory, 'pki/ca.crt'), 'utf8') + root.rootPem;
      await putFile({ directory }, 'pki/ca.crt', roots);
      await editYaml({ directory }, (yaml) => {
        yaml.setIn(['listen', 'metrics'], '127.0.0.1:0');
        yaml.set('telemetry', yaml.createNode({ interval: '1s' }));
      });
    },
  });
});
afterAll(async () => {
  await instance?.stop();
  agent.stop();
});

test('keeps its certificate, also in a restarted gateway', async () => {
  await using admin = await operator(instance);
  await install(leafOnly);
  await expect(reload(admin)).rejects.toThrow(MISSING);
  const gateways = ({ processes }) => processes.filter(({ role }) => role.startsWith('gateway'));
  for (const { pid } of gateways(await status(admin))) process.kill(pid, 'SIGKILL');
  await untilStatus(admin, (now) =>
    gateways(now).every((one) => one.restarts > 0 && one.state === 'listening'),
  );
  await signOnNewConnection();
  expect((await type('status')).out).toContain(MISSING);
});

test('`config check` warns, and a live upgrade is refused', async () => {
  const checked = await typeIn(instance.directory, ['config', 'check', 'lastmile.yaml']);
  expect(checked.out + checked.err).toContain(MISSING);
  expect((await type('upgrade', '--reason', 'a test')).err).toMatch(/CONFLICT.*this broker rejected/s);
  await signOnNewConnection();
});

test('a restart serves the new certificate, and the metrics, the log and `status` say what is wrong', async () => {
  await instance.end();
  instance = await instance.serveAgain();
  await soon(alarm).toBe(1);
  expect(await probe(instance, '/readyz')).toEqual([200, 'ok\n']);
  expect(instance.output()).toContain(MISSING);
  expect((await type('status')).err).toContain("the server's chain lacks an intermediate certificate");
});

test('a chain that is not valid yet has one alarm, which ends with a whole chain', async () => {
  const HOUR = 3_600_000;
  const later = { notBefore: new Date(Date.now() + HOUR), notAfter: new Date(Date.now() + 2 * HOUR) };
  await install(await (await root.intermediate(later)).issue({ spiffeId: BROKER }));
  await soon(() => scrapeValue(instance, 'lastmile_serving')).toBe(0);
  expect(await alarm()).toBe(1);
  await install(whole);
  await soon(alarm).toBeFalsy();
  await signOnNewConnection();
});

test('takes a held file once the Workload API supplies its root', async () => {
  await using admin = await operator(instance);
  agent.set({
    x509Bundles: { 'example.org': read('pki/ca.crt') },
    jwtBundles: { 'example.org': bundleJson([]) },
  });
  await editYaml(instance, (yaml) => {
    yaml.delete('trust_bundle');
    yaml.set('workload_api', { socket: agent.address });
  });
  await reload(admin);
  const next = await createTestPki({ trustDomain: 'example.org', subject: 'CN=next' });
  const early = await next.issue({ spiffeId: BROKER });
  // This one watches nothing, so only the update can make it read the files again.
  const config = loadConfig(join(instance.directory, 'lastmile.yaml'));
  const unwatched = await TlsReloader.open({ config, log: () => undefined });
  onTestFinished(() => unwatched.close());
  await install(early);
  await unwatched.poll();
  await expect(reload(admin)).rejects.toThrow(MISSING);
  await putFile(instance, 'pki/ca.crt', read('pki/ca.crt') + next.rootPem);
  agent.set({ x509Bundles: { 'example.org': read('pki/ca.crt') } });
  await soon(async () => unwatched.material('workload').certificate).toBe(early.certificatePem);
  await untilStatus(admin, ({ warnings }) => !warnings.join().includes(MISSING));
  await signOnNewConnection();
});

test('holds an SVID from the Workload API in the same way', async () => {
  await using admin = await operator(instance);
  supply(leafOnly);
  await editYaml(instance, (yaml) => yaml.delete('broker'));
  expect((await reload(admin)).warnings).toContainEqual(expect.stringContaining(MISSING));
  await signOnNewConnection();
  supply(whole);
  await instance.says(/an X.509-SVID was applied/);
  expect((await reload(admin)).warnings).toEqual([]);
  await signOnNewConnection();
  agent.set({ x509Bundles: { 'example.org': read('pki/ca.crt').replace(root.rootPem, '') } });
  await instance.says(/workload_api: clients that use the trust bundle/);
  expect((await reload(admin)).warnings).toEqual([
    expect.stringContaining("reject the broker's certificate"),
  ]);
});
