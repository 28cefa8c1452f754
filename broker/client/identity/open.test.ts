// @module-tag heavy

import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { textForms } from '../../../test/fakes/commands/text-forms.ts';
import { FakeAttestation, unsignedJwt } from '../../../test/fakes/identity/fake-attestation.ts';
import { startGitHubRunner } from '../../../test/fakes/identity/github-runner.ts';
import { SvidIssuer } from '../../../test/fakes/identity/svid-files.ts';
import { FakeWorkloadApi } from '../../../test/fakes/identity/workload-api.ts';
import { FakeBroker } from '../../../test/fakes/network/fake-broker.ts';
import { BROKER, PAYMENTS, random, TransportFixture } from '../../../test/fakes/network/transport-fixture.ts';
import { type ConnectOptions, connect, LastmileClient } from '../client.ts';
import { fetchJwt } from './evidence.ts';

const issuer = await SvidIssuer.create();
const JWT = unsignedJwt({ sub: 'job' });
const evidence = { from: 'callback', get: () => JWT } as const;
const svidOf = async (spiffeId: string, by = issuer) => ({ spiffeId, ...(await by.issue(spiffeId)) });
const soon = <T>(look: () => T) => expect.poll(look, { timeout: 20_000 });

let fixture: TransportFixture;
let broker: FakeAttestation;
let agent: FakeWorkloadApi;
beforeEach(async () => {
  fixture = await TransportFixture.start(issuer);
  await fixture.broker.stop();
  fixture.broker = await FakeBroker.start(await issuer.issue(BROKER), issuer.certificate, {
    rejectUnauthorized: false,
  });
  broker = new FakeAttestation(fixture.broker);
  agent = await FakeWorkloadApi.start({ x509Bundles: { 'example.org': issuer.certificate } });
});
afterEach(async () => {
  await fixture.stop();
  agent.stop();
});

/** Makes one call with a self-signed certificate and returns the attestation that it used. */
async function callWith(options: Partial<ConnectOptions>, keyFile?: string) {
  const selfSigned = { trustBundleFile: fixture.files.trustBundleFile, keyFile };
  await using client = await connect({
    target: fixture.broker.target,
    brokerId: BROKER,
    deadlineMs: 30_000,
    env: {},
    selfSigned,
    ...options,
  });
  return broker.issued[Number(Buffer.from((await client.generateRandom(1)).random).toString())]!;
}

describe('evidence sources', () => {
  test('reads JWTs from a file, a variable and a callback', async () => {
    const path = join(fixture.directory, 'token');
    writeFileSync(path, `${JWT}\n`);
    const issued = await callWith({
      env: { ID: JWT },
      evidence: [
        { from: 'file', path, kind: 'jwt-svid' },
        { from: 'variable', name: 'ID' },
        { from: 'callback', get: ({ keyThumbprint }) => unsignedJwt({ keyThumbprint }) },
      ],
    });
    expect(issued.evidence).toEqual([
      `jwt-svid ${JWT}`,
      `oidc ${JWT}`,
      `oidc ${unsignedJwt({ keyThumbprint: issued.jkt })}`,
    ]);
  });

  test.each(textForms(`${JWT}\n`))('reads a JWT from a file saved as %s', async (_form, bytes) => {
    const path = `${fixture.files.keyFile}.token`;
    writeFileSync(path, bytes);
    expect((await callWith({ evidence: { from: 'file', path } })).evidence).toEqual([`oidc ${JWT}`]);
  });

  test("requests GitHub and Workload API JWTs with the client key's thumbprint in the audience, and retries after HTTP 503 or 429", async () => {
    const failures = [503, 429];
    using runner = await startGitHubRunner((aud) => failures.shift() ?? unsignedJwt({ aud }));
    agent.set({ jwtSvid: (aud) => unsignedJwt({ aud }) });
    const issued = await callWith({
      env: { ...runner.env, SPIFFE_ENDPOINT_SOCKET: agent.address },
      evidence: [
        { from: 'github', audience: 'lm' },
        { from: 'workload-api', audience: 'lm' },
      ],
    });
    const jwt = unsignedJwt({ aud: `lm#${issued.jkt}` });
    expect(issued.evidence).toEqual([`oidc ${jwt}`, `jwt-svid ${jwt}`]);
  });

  test('reports why evidence is unavailable without sending or quoting a secret', async () => {
    using runner = await startGitHubRunner(() => 302);
    const github = { from: 'github', audience: 'lm' } as const;
    for (const [source, env, text] of [
      [{ from: 'file', path: '/nowhere' }, {}, 'ENOENT'],
      [{ from: 'variable', name: 'ID' }, {}, 'id_tokens'],
      [{ from: 'variable', name: 'ID' }, { ID: 'hunter2.hunter2.x' }, 'not a JWT'],
      [github, {}, 'id-token: write'],
      [github, runner.env, 'HTTP 302'],
      [github, { ...runner.env, ACTIONS_ID_TOKEN_REQUEST_URL: 'http://example.org' }, 'neither https'],
      [{ from: 'workload-api', audience: 'lm' }, {}, 'SPIFFE_ENDPOINT_SOCKET'],
    ] as const) {
      const error = await callWith({ evidence: source, env }).catch((refused: unknown) => refused);
      expect(error).toMatchObject({ reason: 'EVIDENCE_UNAVAILABLE', message: expect.stringContaining(text) });
      expect(inspect(error, { depth: 9 })).not.toMatch(/hunter2|of-the-job/);
    }
    expect(broker.attempts).toBe(0);
  });

  test('times out a source that hangs', async () => {
    const hangs = { from: 'callback', get: () => Promise.withResolvers<string>().promise } as const;
    await expect(fetchJwt(hangs, '', {}, { deadlineAt: 0, signal: undefined })).rejects.toThrow(
      'did not answer in time',
    );
  });
});

describe('a self-signed certificate', () => {
  test('uses a distinct key per client unless they share a key file', async () => {
    const keyFile = join(fixture.directory, 'own.key');
    const issued = await Promise.all(
      [undefined, undefined, keyFile, keyFile].map((file) => callWith({ evidence }, file)),
    );
    expect(new Set(issued.map(({ jkt }) => jkt)).size).toBe(3);
    for (const { certificate } of issued)
      expect([certificate.verify(certificate.publicKey), certificate.ca]).toEqual([true, false]);
    expect(statSync(keyFile).mode & 0o777).toBe(0o600);
    expect(readdirSync(fixture.directory).filter((name) => name.startsWith('own'))).toEqual(['own.key']);
  });

  test('the client issues itself a new certificate for the same key when the old one is due for renewal', async () => {
    let later = 0;
    const transport = await fixture.open(
      { svid: undefined, selfSigned: fixture.files, evidence },
      { now: () => later, wall: () => Date.now() + later },
    );
    await random(transport);
    later = Date.parse('2060-06-15') - Date.now();
    await random(transport);
    expect(broker.issued[1]?.certificate.validTo).toMatch(/^Jun 17 .* 2060/);
    expect(broker.issued[1]?.jkt).toBe(broker.issued[0]?.jkt);
  });

  test('produces an error that names `attestation.self_signed` if the broker refuses it', async () => {
    fixture.broker.admit = () => false;
    await expect(callWith({ evidence })).rejects.toThrow('attestation.self_signed');
  });

  test('sends no evidence to a server with the wrong SPIFFE ID', async () => {
    await expect(callWith({ evidence, brokerId: `${BROKER}2` })).rejects.toMatchObject({
      reason: 'BROKER_UNTRUSTED',
    });
    expect(broker.attempts).toBe(0);
  });
});

describe('X.509-SVIDs from the Workload API', () => {
  test('waits for an SVID, follows renewals of the same SPIFFE ID and survives an agent outage', async () => {
    let now = 0;
    const opening = fixture.open(
      { svid: { workloadApi: true }, env: { SPIFFE_ENDPOINT_SOCKET: agent.address }, deadlineMs: 30_000 },
      { now: () => (now += 1000) },
    );
    agent.set({ svids: [await svidOf(PAYMENTS)] });
    const transport = await opening;
    await random(transport);
    agent.set({ svids: [await svidOf(`${PAYMENTS}2`), await svidOf(PAYMENTS)] });
    while (fixture.broker.accepted.length < 2) await random(transport);
    expect(fixture.broker.accepted).toEqual([`URI:${PAYMENTS}`, `URI:${PAYMENTS}`]);
    agent.crash();
    while (transport.svid.refusal === undefined) await random(transport);
    await agent.listen();
    await soon(() => agent.openStreams).toBe(1);
    transport.close();
    await soon(() => agent.openStreams).toBe(0);
  });

  test('verifies the broker only against the bundle of its own trust domain', async () => {
    const other = await SvidIssuer.create();
    agent.set({
      svids: [await svidOf('spiffe://partner.example/api')],
      x509Bundles: { 'partner.example': issuer.certificate, 'example.org': other.certificate },
    });
    await expect(random(await fixture.open({ svid: { workloadApi: agent.address } }))).rejects.toMatchObject({
      reason: 'BROKER_UNTRUSTED',
    });
  });

  test("fails calls and streams while the SPIFFE agent supplies no trust bundle for the broker's trust domain", async () => {
    let now = 0;
    const own = { 'partner.example': issuer.certificate };
    const both = { ...own, 'example.org': issuer.certificate };
    agent.set({ svids: [await svidOf('spiffe://partner.example/api')], x509Bundles: both });
    const transport = await fixture.open(
      { svid: { workloadApi: agent.address } },
      { now: () => (now += 1000) },
    );
    await using stream = new LastmileClient(transport).signStream();
    const outcomes = () =>
      Promise.allSettled([
        random(transport),
        stream.sign({ key: 'k', algorithm: 'ES256', message: Buffer.of(1) }),
      ]);
    await outcomes();
    agent.set({ x509Bundles: own });
    await soon(outcomes).toMatchObject(new Array(2).fill({ reason: { reason: 'BROKER_UNTRUSTED' } }));
    agent.set({ x509Bundles: both });
    await soon(outcomes).toMatchObject(new Array(2).fill({ status: 'fulfilled' }));
  });

  test('fails with SVID_MISSING and closes the stream if the SVID never arrives', async () => {
    agent.set({ svids: [await svidOf(PAYMENTS)] });
    const svid = { workloadApi: agent.address, spiffeId: `${PAYMENTS}2` };
    await expect(fixture.open({ svid, deadlineMs: 200 })).rejects.toMatchObject({ reason: 'SVID_MISSING' });
    await soon(() => agent.openStreams).toBe(0);
  });
});

test.each([
  [{}, 'needs `evidence`'],
  [{ selfSigned: undefined }, 'either'],
  [{ svid: { workloadApi: true }, evidence }, 'either'],
  [{ selfSigned: undefined, svid: { workloadApi: '/agent.sock' } }, 'unix:///path'],
  [{ evidence: { from: 'gitlab' } }, 'one of file, variable'],
  [{ evidence: { from: 'github' } }, 'needs `audience`'],
])('connect() rejects the incomplete or conflicting identity options %j', async (options, text) => {
  await expect(callWith(options as ConnectOptions)).rejects.toMatchObject({
    reason: 'REQUEST_INVALID',
    message: expect.stringContaining(text),
  });
});
