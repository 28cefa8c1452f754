import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { readFile, rename, rm } from 'node:fs/promises';
import { connect } from 'node:http2';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { verifyLog } from '../../../broker/audit/tlog/verify/verify-log.ts';
import { parseWitnessPolicy } from '../../../broker/audit/tlog/witness/policy.ts';
import { FakeWitness, witnessPolicyText } from '../../fakes/audit/witness.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  PAYMENTS,
  type ProfileName,
  readProfile,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { lastmile } from '../../fakes/instance/instance-people.ts';
import { trustInstance } from '../../fakes/instance/publishing-instance.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';

const [a, b, c] = [new FakeWitness('a'), new FakeWitness('b'), new FakeWitness('c')];
let instance: RunningInstance;
let vkey: string;
const file = (name: string): string => join(instance.directory, name);
const byPolicy = (...args: string[]) =>
  lastmile(instance, [...args, '--witness-policy', file('verifier.policy')]);

beforeAll(async () => {
  for (const witness of [a, b, c]) await witness.listen();
  instance = await startInstance({
    prepare: async (directory) => {
      await putFile({ directory }, 'witnesses.policy', witnessPolicyText([a]));
      await editYaml({ directory }, (yaml) => {
        yaml.setIn(['audit', 'witnesses'], { policy: 'witnesses.policy' });
        yaml.setIn(['listen', 'publication'], {
          address: '127.0.0.1:0',
          name: 'localhost',
          certificate: 'pki/broker.crt',
          key: 'pki/broker.key',
        });
      });
      for (const name of ['audit', 'state'])
        execFileSync('cp', ['-a', name, `${name}.old`], { cwd: directory });
    },
  });
  await using admin = await operator(instance);
  vkey = (await admin.audit('GetCheckpoint', { fresh: true })).verifierKey;
  await putFile(instance, 'verifier.policy', `log ${vkey}\n${witnessPolicyText([a, b, c], 2)}`);
});
afterAll(async () => {
  await instance?.stop();
  for (const witness of [a, b, c]) witness.close();
});

async function sign(): Promise<string> {
  await using payments = await workload(instance, 'payments');
  return String(
    (await payments.sign({ key: 'payments/jwt', message: Buffer.from('m'), algorithm: 'ES256' })).log
      .leafIndex,
  );
}

/** From the control listener, with a client certificate. */
async function getAs(name: ProfileName, path: string, method = 'GET') {
  const { certificate, key, trustBundle } = readProfile(instance, name);
  const [cert, ca] = [readFileSync(file(certificate)), readFileSync(file(trustBundle))];
  const session = connect(`https://127.0.0.1:${instance.controlPort}`, {
    cert,
    ca,
    key: readFileSync(file(key)),
    servername: 'localhost',
  });
  onTestFinished(() => session.destroy());
  const stream = session.request({ ':path': `/log/${path}`, ':method': method });
  const [headers] = await once(stream, 'response');
  return { status: headers[':status'] as number, body: await buffer(stream) };
}

test('verification fails with fewer cosignatures than the witness policy requires', async () => {
  const leaf = await sign();
  for (const args of [
    ['receipt', leaf, '--as', 'payments'],
    ['audit', 'show', leaf],
    ['audit', 'verify'],
  ]) {
    const { code, out, err } = await byPolicy(...args);
    expect([code, out + err]).toEqual([4, expect.stringContaining('cosigned by')]);
  }
});

test('a reload applies a valid witness policy and rejects an invalid one', async () => {
  await using admin = await operator(instance);
  for (const [text, why] of [
    ['quorum nobody\n', 'line 1: no line above defines nobody'],
    ['quorum none\n', 'nothing is ever witnessed'],
    [witnessPolicyText([{ ...a, url: 'http://witness.example' }]), 'needs an https:// URL'],
  ] as const) {
    await putFile(instance, 'witnesses.policy', text);
    await expect(reload(admin)).rejects.toThrow(why);
  }
  await putFile(instance, 'witnesses.policy', witnessPolicyText([a, b, c], 2));
  expect((await lastmile(instance, ['status'])).out).toContain('witnesses.policy has changed');
  c.close();
  await reload(admin);
  const { warnings } = await untilStatus(
    admin,
    ({ witnesses, witnessedSize }) => witnessedSize > 0 && witnesses[2]?.problem !== '',
  );
  expect(warnings.filter((warning) => warning.includes('witness'))).toEqual([
    expect.stringMatching(/^the witness c does not cosign: ECONNREFUSED; /),
  ]);
});

test('receipts and the log meet the witness quorum across a log key rotation', async () => {
  const before = await sign();
  expect(
    await lastmile(instance, ['audit', 'rotate-key', '--overlap', '0s', '--no-wait', '--reason', 'test']),
  ).toMatchObject({ code: 0 });
  await using admin = await operator(instance);
  await expect
    .poll(async () => (await admin.audit('GetCheckpoint', {})).keyLists, { timeout: 20_000 })
    .toHaveLength(2);
  for (const leaf of [before, await sign()]) {
    expect(await byPolicy('receipt', leaf, '--as', 'payments')).toMatchObject({ code: 0, err: '' });
    expect((await byPolicy('audit', 'show', leaf)).out).toMatch(
      /cosigned by a \(.*\), b \(.*\); not by c\n$/,
    );
  }
  expect(await byPolicy('audit', 'verify')).toMatchObject({
    code: 0,
    out: expect.stringMatching(/witness: +b, over \d+ entries/),
  });
});

test('`audit bundle` and `audit monitor` verify cosigned checkpoints while trusting only the log key from before its rotation', async () => {
  expect(
    await byPolicy('audit', 'bundle', '--workload', PAYMENTS, '--from', '1h', '--out', file('bundle')),
  ).toMatchObject({
    code: 0,
    out: expect.stringMatching(/cosigned by a \(.*\), b /),
  });
  const monitor = () => byPolicy('audit', 'monitor', '--once', '--state', file('monitor.db'));
  // On a loaded machine the witnesses may take longer than the grace; a lasting alarm would never pass.
  await expect.poll(monitor, { timeout: 20_000 }).toMatchObject({
    code: 0,
    out: expect.stringMatching(/\([1-9]\d* known as witnessed/),
  });
});

test("serves the audit log's hashes publicly if `public_tiles` is set, but its entries only to auditors who may read the whole log", async () => {
  onTestFinished(trustInstance(instance.directory));
  const get = (path: string, method = 'GET') =>
    fetch(`https://localhost:${instance.publicationPort}/log/${path}`, { method });
  expect((await get('checkpoint')).status).toBe(404);
  await using admin = await operator(instance);
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'public_tiles'], true));
  await reload(admin);
  const report = await verifyLog({
    read: async (path) => {
      if (path.includes('entries')) return (await getAs('auditor', path)).body;
      const answer = await get(path);
      return answer.ok ? await answer.bytes() : undefined;
    },
    verifierKeys: [vkey],
    witnessPolicy: parseWitnessPolicy(witnessPolicyText([a, b])),
  });
  expect(report).toMatchObject({ verdict: 'sound', witnessed: true, witnessedSize: report.entries });
  expect((await get('tile/0/000.p/1')).headers.get('cache-control')).toContain('immutable');
  expect((await get('checkpoint', 'PUT')).status).toBe(405);
  const bundle = 'tile/entries/000.p/1';
  for (const path of [bundle, 'tile/0/999', 'format']) expect((await get(path)).status).toBe(404);

  expect(await getAs('auditor', bundle, 'HEAD')).toEqual({ status: 200, body: Buffer.alloc(0) });
  expect((await entries(admin, { operation: 'Audit.ReadTile', limit: 1 }))[0]?.detail).toMatchObject({
    tile: bundle,
  });
  expect((await getAs('auditor', '../state/state.db')).status).toBe(404);
  expect((await getAs('payments', bundle)).status).toBe(403);
  await editYaml(
    instance,
    (yaml) => yaml.setIn(['roles', 0, 'allow'], { methods: ['Audit.*'], scope: { keys: ['payments/*'] } }),
    'policy.yaml',
  );
  await expect.poll(async () => (await getAs('auditor', bundle)).status, { timeout: 20_000 }).toBe(403);
  expect((await getAs('auditor', 'tile/0/000.p/1')).status).toBe(200);
});

test('a broker whose audit log and state were rolled back refuses to start because a witness has seen a later checkpoint', async () => {
  const last = Number(await sign());
  await instance.end();
  expect([...a.trees.values()][0]?.treeSize).toBeGreaterThan(last);
  for (const name of ['audit', 'state']) {
    await rm(file(name), { recursive: true });
    await rename(file(`${name}.old`), file(name));
  }
  const checkpoint = await readFile(file('audit/checkpoint'), 'utf8');
  const served = instance.serveAgain().then(({ end }) => end());
  await expect(served).rejects.toThrow('the witness a says that the log was rolled back or forked');
  expect(await readFile(file('audit/checkpoint'), 'utf8')).toBe(checkpoint);
});
