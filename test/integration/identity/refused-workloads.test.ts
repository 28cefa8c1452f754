/** `workloads-refused` on real brokers. Strangers and a retired client begin first, so they would be named first. */

import { once } from 'node:events';
import { mkdtempSync, readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { connect } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { AUDIENCE, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { writeSvidFiles } from '../../fakes/identity/svid-files.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  issueSvid,
  operator,
  readProfile,
  status,
  untilStatus,
} from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';
import { expectAlarm } from '../../fakes/monitoring/alarms.ts';
import { handshake, withoutPrivateKey } from '../../fakes/network/handshakes.ts';
import { createTestPki, type IssuedSvid } from '../../fakes/pki.ts';

const RULE = `  - { id: all, workloads: ["spiffe://example.org/app/*", "spiffe://example.org/github/**"], keys: [payments/jwt], operations: [sign] }\n`;
const app = (name: string) => `spiffe://example.org/app/${name}`;
const caOf = ({ directory }: RunningInstance) => readFileSync(join(directory, 'pki/ca.crt'), 'utf8');

async function start(stack: AsyncDisposableStack) {
  const prepare = (directory: string) => endPolicyWith(directory, RULE);
  const instance = stack.adopt(
    await startInstance({ prepare }),
    async (running) => void (await running.stop()),
  );
  return { instance, admin: stack.use(await operator(instance)) };
}

async function sign(instance: RunningInstance, identity: object): Promise<void> {
  const { brokerId } = readProfile(instance, 'payments');
  await using client = await connect({
    target: `127.0.0.1:${instance.workloadsPort}`,
    brokerId,
    maxAttempts: 1,
    ...identity,
  });
  await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: 'a message' });
}

function signWith(instance: RunningInstance, { certificatePem: certificate, keyPem: key }: IssuedSvid) {
  const directory = mkdtempSync(join(instance.directory, 'svid-'));
  return sign(instance, { svid: writeSvidFiles(directory, { certificate, key }, caOf(instance)) });
}

const refusedIn = ({ alarms }) => alarms.find(({ id }) => id === 'workloads-refused');

/** Repeats the attempts, in order, until the alarm is raised. */
async function alarmAfter(admin: ControlClient, attempts: readonly (() => Promise<unknown>)[]) {
  for (;;) {
    for (const attempt of attempts) await attempt();
    const current = await status(admin);
    if (refusedIn(current)) return await expectAlarm('workloads-refused', current.alarms);
    await sleep(500);
  }
}

test.concurrent('an expired root locks out its workload, and neither strangers nor a retired client are named', async () => {
  await using stack = new AsyncDisposableStack();
  const { instance, admin } = await start(stack);
  const notBefore = new Date(Date.now() - 90 * 86_400_000);
  const ending = await createTestPki({ trustDomain: 'example.org', subject: 'CN=ending', notBefore });
  const lasting = await createTestPki({ trustDomain: 'example.org', subject: 'CN=lasting', notBefore });
  await putFile(instance, 'roots.pem', caOf(instance) + ending.rootPem + lasting.rootPem);
  await editYaml(instance, (yaml) => yaml.set('trust_bundle', 'roots.pem'));
  await reload(admin);
  const orders = await ending.issue({ spiffeId: app('orders'), notBefore });
  const idle = await ending.issue({ spiffeId: app('idle') });
  const retired = await lasting.issue({ spiffeId: app('retired') });
  const working = await lasting.issue({ spiffeId: app('working') });
  for (const svid of [orders, idle, retired, working]) await signWith(instance, svid);
  const expired = { notBefore, notAfter: new Date(Date.now() - 60_000) };
  await putFile(
    instance,
    'roots.pem',
    caOf(instance) + (await ending.rootUntil(expired.notAfter)) + lasting.rootPem,
  );
  await reload(admin);
  const namesake = await createTestPki({ trustDomain: 'example.org', subject: 'CN=ending', ...expired });
  const others = [
    withoutPrivateKey(idle),
    await namesake.issue({ spiffeId: app('idle') }),
    await ending.issue({ spiffeId: app('never-served') }),
    await lasting.issue({ spiffeId: app('retired'), ...expired }),
  ];

  const attempts = [...others, orders].map((svid) => () => handshake(instance.workloadsPort, svid));
  expect(await alarmAfter(admin, attempts)).toMatchObject({
    severity: 'critical',
    about: [app('orders')],
    summary: expect.stringContaining('the root of the certificate has expired'),
    cause: { id: 'tls-certificate-expired', about: ['trust_bundle'] },
  });
  const causes = (await status(admin)).alarms.filter(
    ({ severity, cause }) => severity === 'critical' && !cause,
  );
  expect(causes.map(({ id }) => id)).toEqual(['tls-certificate-expired']);

  await signWith(instance, await lasting.issue({ spiffeId: app('orders') }));
  const after = await status(admin);
  expect(refusedIn(after)).toBeUndefined();
  expect(after.alarms.map(({ id }) => id)).not.toContain('tls-certificate-expired');
});

test.concurrent("jobs are locked out while their provider's new key cannot be loaded, and forged JWTs name nobody", async () => {
  await using stack = new AsyncDisposableStack();
  const { instance, admin } = await start(stack);
  const [old, next, stranger] = [
    new FakeIssuer('github'),
    new FakeIssuer('github'),
    new FakeIssuer('github'),
  ];
  const healthy = new FakeIssuer('gitlab');
  let jwks: string | undefined = old.jwks;
  const tls = await issueSvid(instance, 'web', { spiffeId: app('web'), ipAddresses: ['127.0.0.1'] });
  const server = stack.use(
    createServer({ cert: tls.certificatePem, key: tls.keyPem }, (_, response) =>
      response.writeHead(jwks ? 200 : 503).end(jwks),
    ),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  await putFile(instance, 'gitlab.jwks', healthy.jwks);
  const issuers = [
    old.settings({ jwks_file: undefined, jwks_url: url, jwks_ca: 'pki/ca.crt' }),
    healthy.settings({ spiffe_id: app('{project_id}') }),
  ];
  await editYaml(instance, (yaml) =>
    yaml.set('attestation', { audience: AUDIENCE, self_signed: true, issuers }),
  );
  await reload(admin);
  const job = async (jwt: string) => {
    await putFile(instance, 'job.jwt', jwt);
    const selfSigned = { trustBundleFile: join(instance.directory, 'pki/ca.crt') };
    await sign(instance, {
      selfSigned,
      evidence: { from: 'file', path: join(instance.directory, 'job.jwt') },
    });
  };
  for (const jwt of [old.mint(), old.mint({ repository_id: '75' }), healthy.mint()]) await job(jwt);

  jwks = undefined;
  const refused = (mint: () => string, reason: string) => () =>
    expect(job(mint())).rejects.toMatchObject({ reason });
  const alarm = await alarmAfter(admin, [
    refused(() => new FakeIssuer('gitlab').mint(), 'EVIDENCE_UNTRUSTED'),
    refused(() => stranger.mint({ repository_id: '666' }), 'EVIDENCE_UNVERIFIABLE'),
    refused(() => stranger.mint({ repository_id: '75', aud: 'another' }), 'EVIDENCE_UNVERIFIABLE'),
    refused(() => stranger.mint({ repository_id: '75' }, { now: 1e12 }), 'EVIDENCE_UNVERIFIABLE'),
    refused(() => next.mint(), 'EVIDENCE_UNVERIFIABLE'),
  ]);
  expect(alarm).toMatchObject({ about: [next.spiffeId], cause: { id: 'jwks-stale' } });

  jwks = next.jwks;
  await reload(admin);
  await untilStatus(admin, (current) => refusedIn(current) === undefined, 10_000);
});

test.concurrent("the SDK's retries raise the alarm when the only workload's issuer stops", async () => {
  await using stack = new AsyncDisposableStack();
  const { instance, admin } = await start(stack);
  const pki = await createTestPki({ trustDomain: 'example.org' });
  await putFile(instance, 'roots.pem', caOf(instance) + pki.rootPem);
  await editYaml(instance, (yaml) => yaml.set('trust_bundle', 'roots.pem'));
  await reload(admin);
  await signWith(instance, await pki.issue({ spiffeId: app('orders') }));
  const { certificatePem: certificate, keyPem: key } = await pki.issue({
    spiffeId: app('orders'),
    notAfter: new Date(Date.now() + 2_000),
  });
  await using client = await connect({
    target: `127.0.0.1:${instance.workloadsPort}`,
    brokerId: readProfile(instance, 'payments').brokerId,
    maxAttempts: 1,
    svid: writeSvidFiles(
      mkdtempSync(join(instance.directory, 'svid-')),
      { certificate, key },
      caOf(instance),
    ),
  });
  const attempt = () => client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: 'a message' });

  const alarm = await alarmAfter(admin, [() => attempt().catch(() => undefined)]);
  expect(alarm).toMatchObject({ about: [app('orders')], summary: expect.stringContaining('has expired') });
  const reason = ['--reason', 'retired'];
  await typeIn(instance.directory, [
    'freeze',
    'workload',
    app('orders'),
    ...reason,
    '--instance',
    instance.directory,
  ]);
  expect(refusedIn(await status(admin))).toBeUndefined();
});
