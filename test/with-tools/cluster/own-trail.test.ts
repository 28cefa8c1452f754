// @module-tag slow

/** A workload's own trail in a cluster, across an upgrade from the previous release, a failover and a rollback. */

import { spawnSync } from 'node:child_process';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type ClusterBroker, startCluster } from '../../fakes/cluster/cluster.ts';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { MAIN } from '../../fakes/instance/instance.ts';
import { PAYMENTS, refusal } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { OldRelease, previousRelease } from './old-release.ts';

const PYTHON_VERIFIER = join(import.meta.dirname, '../../../deploy/examples/python/verify_bundle.py');
const SIGN = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('hello') } as const;
const release = new OldRelease(previousRelease());

beforeAll(() => release.build(), 300_000);
afterAll(() => release.remove());

async function prepare(directory: string): Promise<void> {
  const quorum = 'approvals: 1, of: treasury, within: 1h, methods: [jws]';
  await endPolicyWith(
    directory,
    `  - {id: lists, workloads: ["${PAYMENTS}"], keys: [release/files], operations: [sign], quorum: {${quorum}, covers: manifest}}
  - {id: secrets, workloads: ["${PAYMENTS}"], keys: [release/data], operations: [encrypt]}
  - {id: opening, workloads: ["${PAYMENTS}"], keys: [release/data], operations: [decrypt], quorum: {${quorum}, covers: rule}}
groups: {treasury: [anna]}
approvers:
${(await makePerson(directory, 'anna')).block}`,
  );
}

async function signAndBeRefused(broker: ClusterBroker): Promise<void> {
  await using client = await broker.workload('payments', { deadlineMs: 28_000 });
  await client.sign(SIGN);
  await refusal(client.sign({ ...SIGN, key: 'billing/secret' }));
  const { ciphertext } = await client.encrypt({ key: 'payments/data', plaintext: SIGN.message });
  const rejected = await refusal(
    client.decrypt({ key: 'payments/data', ciphertext, associatedData: SIGN.message }),
  );
  expect(rejected.reason).toBe('CIPHERTEXT_REJECTED');
}

async function run(broker: ClusterBroker, line: string, as?: string): Promise<string> {
  const { code, out, err } = await broker.type(line, as);
  expect(code, `${line}: ${out}${err}`).toBe(0);
  return out;
}

function approve(broker: ClusterBroker, id: string, options = ''): Promise<string> {
  return run(broker, `approvals approve ${id} --jws-key approvers/anna.pem --yes${options}`, 'anna');
}

async function decryptWithApproval(broker: ClusterBroker): Promise<void> {
  await using client = await broker.workload('payments', { deadlineMs: 28_000 });
  const record = { key: 'release/data', encryptionContext: { tenant: 'a' } };
  const { ciphertext } = await client.encrypt({ ...record, plaintext: SIGN.message });
  await approve(broker, (await refusal(client.decrypt({ ...record, ciphertext }))).metadata.approval);
  await client.decrypt({ ...record, ciphertext });
}

it('a trail with approvals, denials and a failover verifies with either release, and across a rollback', {
  timeout: 400_000,
}, async () => {
  await using cluster = await startCluster({
    brokers: 2,
    programs: [release.program, release.program],
    prepare,
  });
  const [a, b] = cluster.brokers;
  const cwd = a.directory;
  for (const broker of [a, b]) appendFileSync(join(cwd, 'log.vkey'), await run(broker, 'audit verifier-key'));
  const verify = ['audit', 'verify', 'trail', '--verifier-key', '@log.vkey'];
  const trailSince = async (from: string) => {
    const targets = [a, b].map(
      ({ directory }) => JSON.parse(readFileSync(join(directory, 'client/payments.json'))).target,
    );
    await run(a, `audit mine --from ${from} --target ${targets} --out trail`, 'payments');
    return await typeIn(cwd, verify);
  };
  const python = () =>
    spawnSync('python3', [PYTHON_VERIFIER, 'trail', '--verifier-key', 'log.vkey'], {
      cwd,
      encoding: 'utf8',
    });
  const oldCli = (...args: string[]) =>
    spawnSync(process.execPath, [release.program, ...args], { cwd, encoding: 'utf8' });
  const restart = async (broker: ClusterBroker, program: string) => {
    await broker.stop();
    await broker.startWith(program);
  };

  await run(a, 'keys create release/files --purpose sign --algorithm ES384');
  await run(a, 'keys create release/data --purpose encrypt --algorithm A256GCM');
  await signAndBeRefused(a);
  for (const broker of [a, b]) await restart(broker, MAIN);
  expect(await trailSince('1h')).toMatchObject({ code: 0 });
  expect(python()).toMatchObject({ status: 0 });

  const upgraded = new Date().toISOString();
  await decryptWithApproval(a);
  await signAndBeRefused(a);
  writeFileSync(join(cwd, 'app.tar'), 'a release');
  const signFiles = `sign-files release/files ${join(cwd, 'app.tar')}`;
  const [listId] = /\b[0-9a-f]{32}\b/.exec((await a.type(signFiles, 'payments')).err);
  const attachment = ` --attachment ${join(cwd, 'app.sums')}`;
  await run(a, `approvals show ${listId}${attachment}`, 'anna');
  await approve(a, listId, attachment);
  await a.kill();
  await run(b, signFiles, 'payments');
  await signAndBeRefused(b);
  await a.start();
  const out = expect.stringMatching(
    /no key use is among them.*votes of 2 entries.*who was enrolled.*approved by: +anna/s,
  );
  expect(await trailSince(upgraded)).toMatchObject({ code: 0, out });
  expect(python()).toMatchObject({ status: 0, stdout: expect.stringContaining('who was enrolled') });
  expect(oldCli(...verify)).toMatchObject({ status: 0, stderr: '' });

  await restart(a, release.program);
  await signAndBeRefused(a);
  expect(oldCli('audit', 'verify', '--instance', cwd, '--as', 'auditor')).toMatchObject({ status: 0 });
  expect(await trailSince(upgraded)).toMatchObject({ code: 0 });

  await restart(a, MAIN);
  await signAndBeRefused(a);
  expect(await trailSince(upgraded)).toMatchObject({ code: 0 });
  await run(a, `audit verify ${pinOf(await run(a, 'audit verifier-key'))}`, 'auditor');
});
