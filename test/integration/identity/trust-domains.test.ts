/**
 * A running broker moves from bundle files to bundle endpoints to the Workload API. Each test depends on the previous
 * one.
 */

import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { connect } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { bundleEndpoint, bundleJson, jwtKey, x509Key } from '../../fakes/identity/bundles.ts';
import { writeSvidFiles } from '../../fakes/identity/svid-files.ts';
import { FakeWorkloadApi } from '../../fakes/identity/workload-api.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  PAYMENTS,
  readProfile,
  status,
  untilStatus,
} from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';
import { expectAlarm } from '../../fakes/monitoring/alarms.ts';
import { createTestPki, type IssuedSvid, type IssueOptions, type TestAuthority } from '../../fakes/pki.ts';

const PARTNER = 'spiffe://partner.org/billing';
const SERVER = 'spiffe://partner.org/spire/server';
// All four roots share a subject, and their certificates have no authority key identifier.
const namesake = (trustDomain: string) => createTestPki({ trustDomain, subject: 'CN=SPIFFE' });
const [ours, oursNext] = [await namesake('example.org'), await namesake('example.org')];
const [theirs, theirsNext] = [await namesake('partner.org'), await namesake('partner.org')];
const endpoint = await bundleEndpoint(await theirs.issue({ spiffeId: SERVER }));
const agent = await FakeWorkloadApi.start();

let instance: RunningInstance;
let admin: ControlClient;
const read = (name: string) => readFileSync(join(instance.directory, name), 'utf8');
const brokerId = () => readProfile(instance, 'payments').brokerId;
const type = (...words: string[]) => typeIn(instance.directory, [...words, '--instance', instance.directory]);
const warns = (text: string) =>
  untilStatus(admin, ({ warnings }) => warnings.some((one) => one.includes(text)));

async function configure(keys: object) {
  await editYaml(instance, (yaml) => {
    for (const [key, value] of Object.entries(keys))
      value === undefined ? yaml.delete(key) : yaml.set(key, value);
  });
  return await reload(admin);
}

/** Returns undefined if the gateway closes the connection before HTTP/2 starts. */
async function enter(
  authority: TestAuthority,
  spiffeId: string,
  { port = instance.workloadsPort, ...options }: IssueOptions & { port?: number } = {},
) {
  const { certificatePem: cert, keyPem: key } = await authority.issue({ spiffeId, ...options });
  const socket = connectTls({
    host: '127.0.0.1',
    port,
    cert,
    key,
    ALPNProtocols: ['h2'],
    rejectUnauthorized: false,
  });
  const closed = new Promise<undefined>((resolve) => socket.on('close', () => resolve(undefined)));
  socket.on('error', () => socket.destroy()).unref();
  return await Promise.race([
    closed,
    once(socket, 'data').then(
      () => ({ socket, closed }),
      () => closed,
    ),
  ]);
}

async function sign(authority: TestAuthority, spiffeId: string): Promise<void> {
  const directory = mkdtempSync(join(instance.directory, 'svid-'));
  const svid = writeSvidFiles(directory, pemOf(await authority.issue({ spiffeId })), read('pki/ca.crt'));
  await using client = await connect({
    target: `127.0.0.1:${instance.workloadsPort}`,
    brokerId: brokerId(),
    maxAttempts: 1,
    svid,
  });
  await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a message') });
}

const pemOf = ({ certificatePem, keyPem }: IssuedSvid) => ({ certificate: certificatePem, key: keyPem });
const svidFiles = (name: string, spiffeId: string) => ({
  spiffeId,
  certificate: read(`pki/${name}.crt`),
  key: read(`pki/${name}.key`),
});

beforeAll(async () => {
  vi.stubEnv('SPIFFE_ENDPOINT_SOCKET', agent.address);
  const rule = `  - { id: partner, workloads: ["${PARTNER}"], keys: [payments/jwt], operations: [sign] }\n`;
  instance = await startInstance({ prepare: (directory) => endPolicyWith(directory, rule) });
  vi.unstubAllEnvs();
  admin = await operator(instance);
});
afterAll(async () => {
  admin?.close();
  await instance?.stop();
  agent.stop();
  endpoint[Symbol.dispose]();
});

test('trusts two roots with the same subject, and rejects a chain that repeats a subject', async () => {
  await putFile(instance, 'own.pem', read('pki/ca.crt') + ours.rootPem + oursNext.rootPem);
  await configure({ trust_bundle: 'own.pem' });
  for (const authority of [ours, oursNext]) await sign(authority, PAYMENTS);
  expect(await enter(theirs, PAYMENTS)).toBeUndefined();
  await putFile(instance, 'own.pem', read('pki/ca.crt') + ours.rootPem);
  await reload(admin);
  expect(await enter(ours, PAYMENTS, { subject: 'CN=SPIFFE' })).toBeUndefined();
  await instance.says(/ambiguous-issuer.*have the same subject/);
});

test('accepts a second trust domain for workloads only, and rejects cross-domain certificates', async () => {
  expect(await enter(theirs, PARTNER)).toBeUndefined();
  await putFile(instance, 'partner.json', bundleJson([x509Key(theirs), jwtKey('one')], 1));
  await configure({ trust_domains: [{ name: 'partner.org', bundle_file: 'partner.json' }] });
  await sign(ours, PAYMENTS);
  // OpenSSL first tries our root with the same subject and fails. That must not break these connections.
  await Promise.all(Array.from({ length: 6 }, () => sign(theirs, PARTNER)));
  expect((await entries(admin, { kind: 'key-use' }))[0]).toMatchObject({ subject: PARTNER });
  expect(await enter(theirs, PAYMENTS)).toBeUndefined();
  expect(await enter(ours, PARTNER)).toBeUndefined();
  expect(await enter(theirs, PARTNER, { port: instance.controlPort })).toBeUndefined();
  expect(await enter(theirs, 'spiffe://third.org/a')).toBeUndefined();
  await instance.says(/foreign-trust-domain.*example.org or partner.org/);
  expect((await type('status')).out).toMatch(/^partner.org +1 +1 +1 +\S+partner.json$/m);
});

test('an empty bundle trusts no client, and cannot be rolled back to the previous file', async () => {
  const open = await enter(theirs, PARTNER);
  await putFile(instance, 'partner.json', bundleJson([], 2));
  await instance.says(/closed connections whose authority was removed/);
  await open!.closed;
  await warns('no authority of partner.org');
  await expectAlarm('trust-bundle-empty', (await status(admin)).alarms);
  await putFile(instance, 'partner.json', bundleJson([x509Key(theirs)], 1));
  await expect(reload(admin)).rejects.toThrow('trust bundle rollback');
  expect(await enter(theirs, PARTNER)).toBeUndefined();
});

test('an https_spiffe endpoint rotates its root, and is verified with the latest bundle', async () => {
  const source = { url: endpoint.url, profile: 'https_spiffe', spiffe_id: SERVER };
  const domain = { name: 'partner.org', bundle_file: 'partner.json', endpoint: source };
  await expect(configure({ trust_domains: [domain] })).rejects.toThrow('endpoint: trust bundle is not JSON');
  endpoint.answer = bundleJson([theirs, theirsNext].map(x509Key), 3);
  await reload(admin);
  const [old, next] = [await enter(theirs, PARTNER), await enter(theirsNext, PARTNER)];
  endpoint.answer = bundleJson([x509Key(theirsNext)], 4);
  await reload(admin);
  await old!.closed;
  expect((await reload(admin)).warnings).toContainEqual(
    expect.stringContaining('does not lead to an authority'),
  );
  endpoint.show(await theirsNext.issue({ spiffeId: SERVER }));
  expect((await reload(admin)).warnings).toEqual([]);
  expect(next!.socket.destroyed).toBe(false);
  next!.socket.destroy();
});

test('the broker switches from certificate files to the SPIFFE Workload API, and applies its SVID and bundle updates', async () => {
  const roots = read('pki/ca.crt');
  agent.set({ x509Bundles: { 'unlisted.org': theirs.rootPem } });
  await expect(configure({ trust_bundle: undefined, workload_api: {} })).rejects.toThrow(
    'no root of example.org',
  );
  agent.set({
    svids: [svidFiles('broker', brokerId())],
    x509Bundles: { 'example.org': roots + ours.rootPem, 'unlisted.org': theirs.rootPem },
    jwtBundles: { 'example.org': bundleJson([jwtKey('one')]) },
  });
  const open = await enter(ours, PAYMENTS);
  await configure({ trust_bundle: undefined, broker: undefined, workload_api: {} });
  expect((await status(admin)).trustDomains[0]).toMatchObject({ source: agent.address, jwtAuthorities: 1 });
  expect(await enter(theirs, 'spiffe://unlisted.org/a')).toBeUndefined();
  expect(open!.socket.destroyed).toBe(false);
  const renewed = await oursNext.issue({ spiffeId: brokerId() });
  agent.set({
    svids: [{ spiffeId: brokerId(), ...pemOf(renewed) }],
    x509Bundles: { 'example.org': roots + oursNext.rootPem },
  });
  await instance.says(/an X.509-SVID was applied/);
  await open!.closed;
  const { socket } = (await enter(oursNext, PAYMENTS))!;
  expect(socket.getPeerX509Certificate()?.raw).toEqual(new X509Certificate(renewed.certificatePem).raw);
  socket.destroy();
  agent.set({ svids: [svidFiles('broker', brokerId())] });
});

test("the broker warns but keeps serving if the Workload API is down, or sends an old bundle, no SVID or another workload's SVID", async () => {
  const roots = read('pki/ca.crt') + oursNext.rootPem;
  agent.set({ x509Bundles: { 'example.org': roots + ours.rootPem } });
  await warns('example.org: trust bundle rollback');
  await expectAlarm('trust-source-failing', (await status(admin)).alarms);
  expect(await enter(ours, PAYMENTS)).toBeUndefined();
  agent.send('FetchX509SVID', {});
  await warns('it holds no X.509-SVID');
  agent.set({ svids: [svidFiles('payments', PAYMENTS)] });
  await warns('clients know the broker as');
  agent.crash();
  await warns('does not answer');
  await sign(oursNext, PAYMENTS);
  agent.set({ svids: [svidFiles('broker', brokerId())], x509Bundles: { 'example.org': roots } });
  await agent.listen();
  await untilStatus(admin, ({ warnings }) => !warnings.join().includes('workload_api'));
});

test('an upgrade uses the cached bundle while its endpoint is down', async () => {
  endpoint.answer = (response) => response.writeHead(503).end();
  expect(await type('upgrade', '--reason', 'a test')).toMatchObject({ code: 0 });
  await sign(theirsNext, PARTNER);
  expect(await enter(theirs, PARTNER)).toBeUndefined();
  const { out } = await type('status');
  expect(out).toMatch(/HTTP status 503.*^fetcher .*^workload API client /ms);
});

test('a stale cached bundle cannot restore a root whose removal was audited', async () => {
  const kept = join(instance.directory, 'state', 'bundles');
  writeFileSync(join(kept, readdirSync(kept)[0]!), bundleJson([theirs, theirsNext].map(x509Key), 3));
  expect(await type('upgrade', '--reason', 'a test')).toMatchObject({ code: 0 });
  await sign(theirsNext, PARTNER);
  expect(await enter(theirs, PARTNER)).toBeUndefined();
});

test('removing a trust domain closes its connections and deletes its cached bundle', async () => {
  const open = await enter(theirsNext, PARTNER);
  const kept = () => readdirSync(join(instance.directory, 'state', 'bundles'));
  expect(kept()).toHaveLength(1);
  await configure({ trust_domains: undefined });
  await open!.closed;
  expect([await enter(theirsNext, PARTNER), kept()]).toEqual([undefined, []]);
});

test('recovers after every root of its own trust domain is removed and restored', async () => {
  await configure({ trust_bundle: 'own.pem' });
  const [open, roots] = [await enter(ours, PAYMENTS), read('own.pem')];
  await putFile(instance, 'own.pem', bundleJson([]));
  await open!.closed;
  expect(await enter(ours, PAYMENTS)).toBeUndefined();
  await putFile(instance, 'own.pem', roots);
  await vi.waitFor(() => sign(ours, PAYMENTS), 20_000);
  const { processes } = await vi.waitFor(() => status(admin), 20_000);
  expect(processes.filter(({ restarts }) => restarts > 0)).toEqual([]);
});
