/** Renews certificates at a real broker, with a stock gRPC client. */

import { execFile } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type Client, connectivityState } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { unaryMethod } from '../../../broker/client/unary-method.ts';
import { createCa, issueX509Svid, type PemPair, reissueCertificate } from '../../../broker/server/ca/pki.ts';
import { compareSettings } from '../../../broker/server/config/security-drift.ts';
import { keyDigest, newKeyPem, renewalRequest } from '../../fakes/certificates/renewal-request.ts';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { MAIN, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  type Listener,
  operator,
  rawCall,
  rawClient,
  readProfile,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';
import { commandsOf, expectRemedy } from '../../fakes/monitoring/alarms.ts';
import { canMount } from '../../fakes/system/mounting.ts';

const CA = 'lastmile/renewal-ca';
const PATIENCE = { timeout: 30_000, interval: 200 };
const idOf = (name: string) => `spiffe://example.org/hosts/${name}`;
const NO_RULE = 'spiffe://example.org/no-rule';

let instance = await startInstance();
let admin = await operator(instance);
const read = (name: string) => readFileSync(join(instance.directory, name), 'utf8');
const { trustBundle: bundleFile, brokerId, certificate: auditorFile } = readProfile(instance, 'auditor');
const auditorId = new X509Certificate(read(auditorFile)).subjectAltName.slice('URI:'.length);
const OPTED_IN = [...['app', 'quiet', 'cut', 'leaving'].map(idOf), NO_RULE, brokerId, auditorId];
const ownRoot = read(bundleFile);
const bootstrap = await createCa('Lastmile bootstrap CA 1', 'example.org', Date.now());
const retiring = await createCa('Lastmile bootstrap CA 2', 'example.org', Date.now());
const platform = await createCa('SPIRE', 'example.org', Date.now());

const attempt = (line: string) =>
  runCommand(line.split(' '), { env: { LASTMILE_INSTANCE: instance.directory }, cwd: instance.directory });
async function run(line: string) {
  const { code, out, err } = await attempt(line);
  expect(code, `${line}\n${out}${err}`).toBe(0);
}

async function configure(renewal: object, cas = [bootstrap, retiring, platform]) {
  await putFile(instance, bundleFile, ownRoot + cas.map((ca) => ca.certificatePem).join(''));
  await editYaml(instance, (yaml) => yaml.set('renewal', { workloads: OPTED_IN, ...renewal }));
  await reload(admin);
}

const issue = (spiffeId = idOf('app'), ca = bootstrap, lifeMs = 86_400_000) =>
  issueX509Svid(ca, { spiffeId, lifeMs }, Date.now());

async function connect(holder: PemPair, listener: Listener = 'target') {
  await putFile(instance, 'pki/host.crt', holder.certificatePem);
  await putFile(instance, 'pki/host.key', holder.keyPem);
  const client = rawClient(instance, 'payments', listener, { svid: 'host' });
  return Object.assign(client, { [Symbol.dispose]: () => client.close() });
}

async function send(client: Client, rpc: string, request: object = {}) {
  const method = unaryMethod(...rpc.split('.'));
  const { ok, reason, details } = await rawCall(client, method.path, method.request.encode(request));
  return {
    outcome: ok ? 'ok' : reason || 'no connection',
    details,
    response: ok && method.response.decode(ok),
  };
}

async function use(holder: PemPair) {
  using client = await connect(holder);
  return (await send(client, 'KeyUse.GenerateRandom', { length: 16 })).outcome;
}

async function ask(old: PemPair, keyPem = newKeyPem(), changes = {}) {
  using client = await connect(old);
  return await send(client, 'Attestation.RenewCertificate', { ...renewalRequest(old, keyPem), ...changes });
}

async function renew(old: PemPair, keyPem = newKeyPem(), changes = {}): Promise<PemPair> {
  const { outcome, details, response } = await ask(old, keyPem, changes);
  expect(outcome, details).toBe('ok');
  return { certificatePem: response.certificate, keyPem };
}

async function renewTimes(times: number, holder: PemPair): Promise<PemPair> {
  return times === 0 ? holder : renewTimes(times - 1, await renew(holder));
}

const findings = async () => (await admin.audit('ListFindings', {})).findings;
const alertsOf = async (first: PemPair) =>
  (await findings()).filter(({ text }) => text.includes(keyDigest(first.keyPem)));
const issuerOf = ({ certificatePem }: PemPair) => new X509Certificate(certificatePem).issuer;

beforeAll(async () => {
  const rule = { id: 'hosts', workloads: [idOf('*'), brokerId], operations: ['random'] };
  await editYaml(instance, (yaml) => yaml.addIn(['rules'], rule), 'policy.yaml');
  await run('policy reload');
  await editYaml(instance, (yaml) => yaml.setIn(['anomaly_detection', 'learning_period'], '0s'));
  await configure({});
});
afterAll(async () => {
  admin.close();
  await instance.stop();
});

describe('the renewal CA', () => {
  it('must be a generated ES256 key, which status asks for', async () => {
    expect((await ask(await issue())).outcome).toBe('KEY_UNUSABLE');
    expect((await attempt(`keys create ${CA} --purpose sign --algorithm ES384`)).err).toContain(
      'must be an ES256',
    );
    expect(
      (await attempt(`keys import ${CA} --purpose sign --algorithm ES256 --token a --label x`)).err,
    ).toContain('cannot be imported');
    const { warnings } = await admin.admin('GetStatus', {});
    expect(warnings.join()).toContain(`without the renewal CA; run \`lastmile keys create ${CA}`);
    await expectRemedy(
      'renewal-ca-missing',
      async () => (await admin.admin('GetStatus', {})).alarms,
      (alarm) => run(commandsOf(alarm)[0].join(' ')),
    );
    expect((await attempt(`keys rotate ${CA} --algorithm ES384 --reason test`)).code).not.toBe(0);
  });
});

describe('a renewal', () => {
  it('gives the same ID a new key for a week, with no finding or drift', async () => {
    const first = await issue(idOf('quiet'));
    expect(await use(first)).toBe('ok');
    const before = (await findings()).map(({ id }) => id);
    const { settings } = await admin.audit('GetAccess', {});
    const third = await renewTimes(2, first);
    const { subjectAltName, validFromDate, validToDate } = new X509Certificate(third.certificatePem);
    expect(subjectAltName).toBe(`URI:${idOf('quiet')}`);
    expect((validToDate - validFromDate) / 86_400_000).toBeCloseTo(7, 1);
    expect([await use(third), await use(first)]).toEqual(['ok', 'ok']);
    expect((await findings()).map(({ id }) => id)).toEqual(before);
    expect(compareSettings(settings, (await admin.audit('GetAccess', {})).settings)).toEqual([]);
    const logged = await entries(admin, { workload: idOf('quiet') });
    expect(logged.map(({ detail }) => detail?.newKey)).toContain(keyDigest(third.keyPem));
  });

  it.each([
    [-2, 0],
    [9, 9],
    [100, 24],
  ])('starts earlier for a clock that is %d hours slow, by %d hours', async (slowHours, backdatedHours) => {
    const clientTimeMs = Date.now() - slowHours * 3_600_000;
    const { certificatePem } = await renew(await issue(), newKeyPem(), { clientTimeMs });
    const { validFromDate, validToDate } = new X509Certificate(certificatePem);
    expect(Math.round((validToDate - validFromDate) / 3_600_000)).toBe(7 * 24 + backdatedHours);
  });

  it.each([-100, 8 * 24])(
    'supersedes nothing for a host that would discard the result, with a clock %d hours off',
    async (hours) => {
      const old = await issue();
      const clock = { clientTimeMs: Date.now() + hours * 3_600_000, requireValidAtClientTime: true };
      expect(await ask(old, newKeyPem(), clock)).toMatchObject({
        outcome: 'REQUEST_INVALID',
        details: expect.stringContaining("the host's clock"),
      });
      expect((await ask(old, newKeyPem(), { ...clock, clientTimeMs: Date.now() })).outcome).toBe('ok');
    },
  );

  it.runIf(canMount())(
    'is not superseded by `identity renew` in a container with single-file mounts',
    async () => {
      const { certificatePem, keyPem } = await issue();
      const profile = {
        ...readProfile(instance, 'payments'),
        certificate: 'pki/own.crt',
        key: 'pki/own.key',
      };
      for (const root of ['host', 'container']) {
        for (const folder of ['client', 'pki'])
          mkdirSync(join(instance.directory, root, folder), { recursive: true });
        await putFile(instance, `${root}/client/own.json`, JSON.stringify(profile));
        await putFile(instance, `${root}/${bundleFile}`, read(bundleFile));
        await putFile(instance, `${root}/pki/own.crt`, certificatePem);
        await putFile(instance, `${root}/pki/own.key`, keyPem);
      }
      const renewIn = (root) => `identity renew --as own --timeout 60 --instance ${root}`;
      const mount =
        'for f in own.crt own.key; do mount --bind host/pki/$f container/pki/$f || exit 77; done; exec "$@"';
      const words = [
        '--mount',
        'sh',
        '-c',
        mount,
        '-',
        process.execPath,
        MAIN,
        ...renewIn('container').split(' '),
      ];
      await expect(promisify(execFile)('unshare', words, { cwd: instance.directory })).rejects.toMatchObject({
        code: 1,
        stderr: expect.stringContaining('is mounted as a single file'),
      });
      await run(renewIn('host'));
    },
  );

  it('returns only the bootstrap roots', async () => {
    expect((await ask(await issue())).response.trustBundle).toBe(
      ownRoot + bootstrap.certificatePem + retiring.certificatePem,
    );
  });

  it('does not reach the control listener', async () => {
    const first = await issue();
    using before = await connect(first, 'control');
    using after = await connect(await renew(first), 'control');
    expect((await send(before, 'Admin.GetStatus')).outcome).toBe('POLICY_DENIED');
    expect((await send(after, 'Admin.GetStatus')).outcome).toBe('no connection');
  });

  it.each([
    ['has not opted in', idOf('other'), bootstrap],
    ['from the bootstrap CA', idOf('app'), platform],
    ['no access', NO_RULE, bootstrap],
    ["broker's certificate", brokerId, bootstrap],
    ['operator, auditor or approver', auditorId, bootstrap],
  ])('is denied with "%s"', async (why, id, ca) => {
    expect(await ask(await issue(id, ca))).toMatchObject({
      outcome: 'POLICY_DENIED',
      details: expect.stringContaining(why),
    });
  });

  it.each(['oldKeySignature', 'newKeySignature'])('needs %s, and binds nothing without it', async (field) => {
    const first = await issue();
    const other = renewalRequest(first, newKeyPem());
    expect((await ask(first, newKeyPem(), { [field]: other[field] })).outcome).toBe('PROOF_INVALID');
    await renew(first);
  });

  it('refuses a used or frozen key', async () => {
    const first = await issue();
    const second = await renew(first);
    const frozen = newKeyPem();
    await run(`freeze credential ${keyDigest(frozen)} --reason test`);
    for (const key of [first.keyPem, second.keyPem, frozen])
      expect((await ask(second, key)).outcome).toBe('REQUEST_INVALID');
  });

  it('limits renewals', async () => {
    expect((await ask(await renewTimes(48, await issue()))).outcome).toBe('RATE_LIMITED');
  });

  it('limits retries', async () => {
    const first = await issue();
    const key = newKeyPem();
    await expect
      .poll(async () => (await ask(first, key)).outcome, { ...PATIENCE, interval: 1 })
      .toBe('RATE_LIMITED');
  });

  it('supersedes nothing while the CA cannot sign', async () => {
    const first = await issue();
    await run(`freeze key ${CA} --reason test`);
    expect((await ask(first)).outcome).toBe('CONFLICT');
    await run(`unfreeze key ${CA} --reason test`);
    await renew(first);
  });
});

describe('a copy', () => {
  it('is refused a second key across a restart, and raises one alert whose advice stops only its line, even with anomaly detection off', async () => {
    const first = await issue();
    const otherHost = await renew(await issue());
    const second = await renew(first);
    await renew(first, second.keyPem);
    expect(await alertsOf(first)).toEqual([]);
    admin.close();
    await instance.end();
    await editYaml(instance, (yaml) => yaml.setIn(['anomaly_detection', 'enabled'], false));
    instance = await instance.serveAgain();
    admin = await operator(instance);
    const reissued = {
      ...first,
      certificatePem: await reissueCertificate(bootstrap, first.certificatePem, Date.now()),
    };
    for (const copy of [first, reissued]) {
      expect((await ask(copy)).outcome).toBe('EVIDENCE_REPLAYED');
      await expect
        .poll(() => alertsOf(first), PATIENCE)
        .toMatchObject([{ signal: 'copied-credential', severity: 'alert' }]);
    }
    const [{ id, text }] = await alertsOf(first);
    await run(`findings show ${id}`);
    await run(/`lastmile (freeze .*?)`/.exec(text)[1]);
    expect([await use(first), await use(second), await use(otherHost)]).toEqual([
      'CREDENTIAL_FROZEN',
      'CREDENTIAL_FROZEN',
      'ok',
    ]);
    admin.close();
    await instance.end();
    instance = await instance.serveAgain();
    admin = await operator(instance);
    await expectRemedy(
      'credential-copied',
      async () => (await admin.admin('GetStatus', {})).alarms,
      async (found) => {
        expect(found).toMatchObject({ severity: 'critical', about: [id] });
        await run(commandsOf(found).at(-1).join(' '));
      },
    );
    expect(await alertsOf(first)).toEqual([]);
    await editYaml(instance, (yaml) => yaml.deleteIn(['anomaly_detection', 'enabled']));
    await reload(admin);
  });

  it('loses a race', async () => {
    const first = await issue();
    using client = await connect(first);
    const requests = [1, 2].map(() => renewalRequest(first, newKeyPem()));
    const answers = await Promise.all(
      requests.map((one) => send(client, 'Attestation.RenewCertificate', one)),
    );
    expect(answers.map(({ outcome }) => outcome).sort()).toEqual(['EVIDENCE_REPLAYED', 'ok']);
  });

  it('cannot repeat a renewal whose result was renewed', async () => {
    const first = await issue();
    const second = await renew(first);
    await renew(second);
    expect((await ask(first, second.keyPem)).outcome).toBe('EVIDENCE_REPLAYED');
  });

  it('is reported after the grace period, unlike a late retry', async () => {
    await configure({ grace: '2s' });
    const retried = await issue();
    const pending = await renew(retried);
    const first = await issue();
    const copy = await renew(first);
    await renew(copy);
    await expect.poll(() => use(copy).then(() => alertsOf(first)), PATIENCE).toHaveLength(1);
    expect(await use(await renew(retried, pending.keyPem))).toBe('ok');
    expect(await alertsOf(retried)).toEqual([]);
  });

  it('is not mistaken for an old connection, which the broker ends in time', async () => {
    await configure({});
    using client = await connect(await issue());
    await send(client, 'Attestation.GetIdentity');
    await configure({ grace: '2s' });
    await expect
      .poll(() => client.getChannel().getConnectivityState(false), PATIENCE)
      .toBe(connectivityState.IDLE);
    await configure({});
  });
});

describe('a broker that starts with renewal off', () => {
  it('refuses renewed certificates, keeps its alerts about copies, and renews after a reload', async () => {
    const first = await issue();
    const second = await renew(first);
    await ask(first);
    await expect.poll(() => alertsOf(first), PATIENCE).toHaveLength(1);
    await configure({ workloads: [] });
    admin.close();
    await instance.end();
    instance = await instance.serveAgain();
    admin = await operator(instance);
    expect(await use(second)).toBe('no connection');
    expect(await ask(await issue())).toMatchObject({
      outcome: 'POLICY_DENIED',
      details: expect.stringContaining('has not opted in'),
    });
    await expect.poll(() => alertsOf(first), PATIENCE).toHaveLength(1);
    await configure({});
    expect(await use(await renew(second))).toBe('ok');
    expect((await ask(first)).outcome).toBe('EVIDENCE_REPLAYED');
  });
});

describe('a dismissal', () => {
  const KEY = 'a'.repeat(64);
  it.each([
    [{ reason: ' ' }, 'a reason is required'],
    [{ names: [] }, '1 to 20 names'],
    [{ names: Array(21).fill(KEY) }, '1 to 20 names'],
    [{ names: [idOf('app')] }, 'is neither the first key'],
    [{ undo: true }, 'not the first key of a dismissed line'],
    [{ replacedBy: 'b' }, 'hex SHA-256'],
    [{ replacedBy: KEY }, 'cannot replace itself'],
    [{ replacedBy: KEY, undo: true }, 'either undo or'],
  ])('is refused for bad input (%#)', async (change, why) => {
    const request = { names: [KEY], reason: 'test', ...change };
    await expect(admin.admin('DismissCertificates', request)).rejects.toThrow(why);
  });
});

describe('a line of renewals', () => {
  it('outlives its first certificate', async () => {
    const first = await issue(idOf('app'), bootstrap, 5000);
    const second = await renew(first);
    await expect.poll(() => use(first), PATIENCE).toBe('SVID_EXPIRED');
    expect(await use(await renew(second))).toBe('ok');
  });

  it('ends with the freeze of a key that its origin has dropped', async () => {
    const stolen = await renew(await issue());
    const latest = await renewTimes(10, stolen);
    await run(`freeze credential ${keyDigest(stolen.keyPem)} --reason test`);
    expect([await use(latest), (await ask(latest)).outcome]).toEqual([
      'CREDENTIAL_FROZEN',
      'CREDENTIAL_FROZEN',
    ]);
  });

  it('ends with --new-credentials, after which a new line starts at once', async () => {
    const old = await renew(await issue(idOf('cut')));
    await run(`freeze workload ${idOf('cut')} --reason test`);
    expect((await ask(old)).outcome).toBe('CREDENTIAL_FROZEN');
    const fresh = await issue(idOf('cut'));
    await run(
      `unfreeze workload ${idOf('cut')} --new-credentials --admit ${keyDigest(fresh.keyPem)} --reason test`,
    );
    expect((await ask(old)).outcome).toBe('CREDENTIAL_FROZEN');
    const key = newKeyPem();
    await expect.poll(async () => (await ask(fresh, key)).outcome, PATIENCE).toBe('ok');
    const slowClock = { clientTimeMs: Date.now() - 3_600_000 };
    expect(await use(await renew(await renew(fresh, key), newKeyPem(), slowClock))).toBe('ok');
  });

  it('ends when its workload opts out, even on an open connection', async () => {
    using client = await connect(await renew(await issue(idOf('leaving'))));
    expect((await send(client, 'Attestation.GetIdentity')).outcome).toBe('ok');
    await configure({ workloads: [idOf('app')] });
    expect((await send(client, 'Attestation.GetIdentity')).outcome).not.toBe('ok');
  });

  it('ends with its root, unless it moved first', async () => {
    const move = { move_from: keyDigest(retiring.keyPem), move_to: keyDigest(bootstrap.keyPem) };
    const stayed = await renew(await issue(idOf('app'), retiring));
    await configure(move);
    const moved = await renew(await issue(idOf('app'), retiring));
    const renewTrusting = async (...trustedRoots: string[]) =>
      renew(await issue(idOf('app'), retiring), newKeyPem(), { trustedRoots });
    const withoutNewRoot = await renewTrusting(move.move_from);
    const withNewRoot = await renewTrusting(move.move_from, move.move_to);
    await configure(move, [bootstrap]);
    expect([await use(withoutNewRoot), await use(withNewRoot)]).toEqual(['SVID_UNTRUSTED', 'ok']);
    expect([await use(stayed), (await ask(stayed)).outcome]).toEqual(['SVID_UNTRUSTED', 'SVID_UNTRUSTED']);
    expect(await use(await renew(moved))).toBe('ok');
  });

  it('survives a rotation of the CA, but not the compromise of a version that it passed through', async () => {
    const before = await renew(await issue());
    await run(`keys rotate ${CA} --overlap 0 --reason test`);
    const states = async () =>
      (await admin.admin('GetKey', { key: CA })).versions.map(({ state }) => state).sort();
    await expect.poll(states, PATIENCE).toEqual(['active', 'deactivated']);
    const after = await renewTimes(10, before);
    expect(issuerOf(after)).not.toBe(issuerOf(before));
    const unrelated = await renew(await issue());
    await run(`keys compromise ${CA}@1 --reason test`);
    expect([await use(after), await use(unrelated)]).toEqual(['SVID_UNTRUSTED', 'ok']);
    await run(`keys suspend ${CA}@2 --reason test`);
    expect(await use(unrelated)).not.toBe('ok');
  });
});
