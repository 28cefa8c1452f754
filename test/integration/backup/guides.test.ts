// @module-tag slow

/** docs/guides/backup-restore.md and docs/runbooks/machine-lost.md, each command as it is written: a backup under load, a loss, a restore. */

import { execFileSync } from 'node:child_process';
import {
  appendFileSync,
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
} from 'node:fs';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text as textOf } from 'node:stream/consumers';
import { decodeJwt } from 'jose';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  BILLING,
  entries,
  operator,
  PAYMENTS,
  refusal,
  status,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { type InstancePerson, makePerson } from '../../fakes/instance/instance-people.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';
import { expectRemedy } from '../../fakes/monitoring/alarms.ts';
import { descendants, isRunning, KEY, Load, until } from '../../fault/broker/harness.ts';

const ORIGIN = 'example.org/lastmile/development';
const DATA = 'payments/data';
const EARLIER = 'spiffe://example.org/ns/earlier/sa/frozen';
const RULES = `
  - { id: releases, workloads: ["${PAYMENTS}"], keys: [release/key], operations: [sign], limits: [{ max: 5, per: life, by: key }] }
  - { id: settles, workloads: ["${PAYMENTS}"], keys: [settle/key], operations: [sign-jwt], guards: [{ monotonic: request.jwt.seq }] }
  - { id: agreed, workloads: ["${PAYMENTS}"], keys: [agreed/key], operations: [sign], quorum: { approvals: 1, of: people, within: 1h, uses: 3 } }
keys: [{ id: published, keys: [settle/key], publish: { as: payments } }]
groups: { people: [alice] }
approvers:
`;

const work = mkdtempSync(join(tmpdir(), 'lastmile-backup-'));
/** The new machine: other paths, and the same tokens. */
const machine = join(work, 'machine');
const sunday = join(work, 'sunday');
const message = Buffer.from('a message');
const ciphertexts: Uint8Array[] = [];
let alice: InstancePerson;
let old: RunningInstance;
let restored: RunningInstance | undefined;
let client: LastmileClient;
let admin: ControlClient;
let origin: string;
let before: { readonly approval: string; readonly number: number; readonly policy: string };

const fill = { '/mnt/backup': work, '/etc/lastmile': machine, 'example.org/lastmile/1': ORIGIN };
const runbook = new Guide('docs/runbooks/machine-lost.md', {
  cwd: work,
  env: { LASTMILE_INSTANCE: machine },
  fill,
  // A development instance has no bootstrap CA. test/journeys/host-loss.test.ts runs those steps.
  instead: { 'systemctl enable': start, 'lastmile ca renew': () => undefined },
}).without('Prepare the host');
const page = new Guide('docs/guides/backup-restore.md', { cwd: work, fill })
  .without('Back up every night')
  .without("Keep the host's");

const sign = (key: string) => client.sign({ key, algorithm: 'ES256', message });
const settle = (seq: number) => client.signJwt({ key: 'settle/key', claims: { seq }, lifetimeSeconds: 60 });
const encrypt = async () =>
  ciphertexts.push((await client.encrypt({ key: DATA, plaintext: message })).ciphertext);
const serve = () => serveInstance({ parent: machine, directory: machine });

async function connectTo(instance: RunningInstance): Promise<void> {
  client?.close();
  admin?.close();
  [client, admin] = await Promise.all([workload(instance, 'payments'), operator(instance)]);
}

async function start(): Promise<void> {
  restored = await serve();
  await connectTo(restored);
}

async function typed(at: RunningInstance, ...words: string[]): Promise<string> {
  const { code, out, err } = await typeIn(work, words, '', { LASTMILE_INSTANCE: at.directory });
  expect(code, err).toBe(0);
  return out;
}

/** The sequence number of the key status list. Verifiers reject a number lower than one they have seen. */
async function listNumber({ directory, publicationPort }: RunningInstance): Promise<number> {
  const ca = readFileSync(join(directory, 'pki/ca.crt'));
  let list = '';
  await until('a list of key states', async () => {
    list = await new Promise((resolve, reject) => {
      const url = `https://localhost:${publicationPort}/key-status.jwt`;
      get(url, { ca, agent: false }, (answer) => resolve(textOf(answer))).on('error', reject);
    });
    return list.startsWith('ey');
  });
  return Number(decodeJwt(list)['number']);
}

beforeAll(async () => {
  // The egress process and the token workers run as their own users.
  chmodSync(work, 0o755);
  mkdirSync(join(work, 'sink'));
  chmodSync(join(work, 'sink'), 0o1777);
  old = await startInstance({
    prepare: async (directory) => {
      alice = await makePerson(directory, 'alice');
      const governance = 'governance: { approvals: 1, of: people, within: 1h }\n';
      appendFileSync(join(directory, 'policy.yaml'), RULES + alice.block + governance);
      await editYaml({ directory }, (yaml) => {
        const tls = { certificate: 'pki/broker.crt', key: 'pki/broker.key' };
        yaml.setIn(['listen', 'publication'], { address: '127.0.0.1:0', name: 'localhost', ...tls });
        yaml.setIn(
          ['audit', 'sinks'],
          [{ name: 'file', format: 'jsonl', file: join(work, 'sink/audit.jsonl') }],
        );
      });
    },
  });
  await connectTo(old);
  for (const key of ['release/key', 'settle/key', 'agreed/key'])
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
});

afterAll(async () => {
  client?.close();
  admin?.close();
  await Promise.all([old?.stop(), restored?.end()]);
  rmSync(work, { recursive: true });
});

it('backs up a broker under load, in the middle of a rotation, and fails no request', async () => {
  await Promise.all([sign('release/key'), settle(7), encrypt()]);
  const { approval = '' } = (await refusal(sign('agreed/key'))).metadata;
  await typed(old, 'approvals', 'approve', approval, '--as', 'alice', '--jws-key', alice.keyFile, '--yes');
  await sign('agreed/key');
  await admin.admin('Freeze', { kind: 'workload', subject: EARLIER, reason: 'before the backup' });
  await typed(old, 'keys', 'rotate', KEY, '--overlap', '1h', '--reason', 'yearly');
  before = {
    approval,
    number: await listNumber(old),
    policy: (await admin.admin('GetPolicy', {})).policyHash,
  };
  await using auditor = await operator(old, 'auditor');
  expect((await refusal(auditor.admin('SnapshotState', {}))).reason).toBe('POLICY_DENIED');

  const load = new Load(client, 'backup', 4);
  await load.more(300);
  const released = load.held.at(-1)!.leafIndex;
  await page.run(`export LASTMILE_INSTANCE=${old.directory}`);
  const printed = await page.next('Create a backup');
  await load.more(20);
  await load.stop();
  expect(load.errors).toEqual([]);
  const size = Number(/(\d+) entries/.exec(printed)?.[1]);
  expect([released < size, size <= load.held.at(-1)!.leafIndex]).toEqual([true, true]);
  await page.next('Verify a backup');
  expect(readdirSync(join(old.directory, 'state')).filter((name) => name.startsWith('snapshot'))).toEqual([]);
});

it('has no PIN and no private key in the backup', () => {
  const all = execFileSync('find', [sunday, '-type', 'f', '-exec', 'cat', '{}', '+'], { maxBuffer: 2 ** 28 });
  const pins = ['a', 'b'].map((name) =>
    readFileSync(join(old.directory, `secrets/token-${name}.pin`), 'utf8').trim(),
  );
  expect([PAYMENTS, 'PRIVATE KEY', ...pins].filter((text) => all.includes(text))).toEqual([PAYMENTS]);
});

it('the broker refuses to start from backup files that were copied into place by hand, and suggests `lastmile restore`', async () => {
  await settle(8);
  await typed(old, 'keys', 'rotate', DATA, '--reason', 'after the backup');
  await encrypt();
  await admin.admin('Freeze', { kind: 'workload', subject: BILLING, reason: 'the last entry' });
  const lines = join(work, 'sink/audit.jsonl');
  await until('the sink has all', () => readFileSync(lines, 'utf8').includes('the last entry'), 60_000);
  const processes = descendants(old.pid);
  await old.end('SIGKILL');
  await until('its processes have ended', () => !processes.some(isRunning), 60_000);
  cpSync(lines, join(work, 'audit.jsonl'));
  execFileSync('cp', ['-a', old.directory, machine]);
  const wipe = () => execFileSync('rm', ['-r', 'state', 'audit'], { cwd: machine });
  wipe();

  cpSync(join(sunday, 'state'), join(machine, 'state'), { recursive: true });
  cpSync(join(sunday, 'log'), join(machine, 'audit'), { recursive: true });
  await expect(serve()).rejects.toThrow(/state\.db` was copied from a backup.*`lastmile restore`/);
  wipe();
});

it("restores into an audit log with a new origin, which records the old log's origin and checkpoint", async () => {
  origin = /^origin: +(\S+)/.exec(await runbook.next('1.'))![1]!;
  await expect(serve()).rejects.toThrow(`was replaced by a restore: set audit.origin to ${origin}`);
  await runbook.next('2.', { NEW_ORIGIN: origin });
  const [entry] = await entries(admin, { operation: 'log.restore' });
  const checkpoint = readFileSync(join(sunday, 'log/checkpoint'), 'utf8');
  expect(entry?.detail).toMatchObject({
    why: 'machine lost, INC-77',
    predecessor: { origin: ORIGIN, checkpoint },
  });
  expect(await listNumber(restored!)).toBeGreaterThan(before.number);
});

it('audit queries for a period before a restore from backup exit with code 5 (incomplete) and name the previous audit log', async () => {
  const lines = [
    `audit impact --workload ${PAYMENTS} --since 7d`,
    `keys uses ${KEY}@1`,
    `audit bundle --workload ${PAYMENTS} --from 7d --out restored.bundle`,
  ];
  for (const line of lines) {
    const { code, err } = await typeIn(work, `${line} --as auditor`.split(' '), '', {
      LASTMILE_INSTANCE: machine,
    });
    expect([code, err]).toEqual([5, expect.stringContaining(`predecessor log ${ORIGIN}:`)]);
  }
});

it('a restored broker refuses workloads, even after a restart, until an operator has repeated the lost changes', async () => {
  await restored!.end();
  await start();
  expect(await refusal(sign(KEY))).toMatchObject({ reason: 'STATE_UNAVAILABLE' });
  const alarms = async () => (await status(admin)).alarms;
  await expectRemedy('restore-unconfirmed', alarms, () => runbook.follow('3.'));
  expect((await sign(KEY)).log.origin).toBe(origin);
});

it('a restore keeps freezes and policy governance, voids approvals, treats budgets as spent, and makes AES keys decrypt-only', async () => {
  expect(
    (await typed(restored!, 'freezes'))
      .split('\n')
      .filter((line) => line.startsWith('workload'))
      .sort(),
  ).toEqual([expect.stringContaining(BILLING), expect.stringContaining(EARLIER)]);
  const policy = readFileSync(join(machine, 'policy.yaml'), 'utf8');
  await putFile(restored!, 'policy.yaml', policy.replace(/^governance.*/m, ''));
  expect((await refusal(admin.admin('ReloadPolicy', {}))).message).toContain('governance');
  await putFile(restored!, 'policy.yaml', policy);
  expect((await admin.admin('GetPolicy', {})).policyHash).toBe(before.policy);

  const asked = await refusal(sign('agreed/key'));
  expect([asked.reason, asked.metadata['approval'] === before.approval]).toEqual([
    'APPROVAL_REQUIRED',
    false,
  ]);
  expect((await refusal(sign('release/key'))).reason).toBe('RATE_LIMITED');
  expect((await refusal(settle(9))).reason).toBe('POLICY_DENIED');
  expect((await refusal(encrypt())).reason).toBe('KEY_UNUSABLE');
  expect((await status(admin)).warnings.join('\n')).toMatch(
    new RegExp(`encryption is disabled for ${DATA}; .*lastmile rotate start`),
  );
  expect(
    await typeIn(work, ['keys', 'outstanding', `${DATA}@1`], '', { LASTMILE_INSTANCE: restored!.directory }),
  ).toMatchObject({ code: 5, out: expect.stringContaining('(pruned entries)') });
});

it("after the runbook's steps, all ciphertexts decrypt, encryption resumes, and a replay guard has its last value from the audit sink", async () => {
  await runbook.next('4.');
  const stateOfFirst = async () =>
    (await admin.admin('GetKey', { key: DATA })).versions.find(({ version }) => version === 1).state;
  expect(await stateOfFirst()).toBe('active, held');
  await runbook.next('4.');
  expect(await stateOfFirst()).toBe('active');
  const isWarned = async () =>
    (await status(admin)).warnings.some((text) => text.includes('encryption is disabled'));
  const alarms = async () => (await status(admin)).alarms;
  await expectRemedy('restore-encryption-disabled', alarms, async () => {
    await runbook.follow('5.');
    await until('the plan has ended', async () => !(await isWarned()), 60_000);
  });
  const { versions } = await admin.admin('GetKey', { key: DATA });
  expect(versions.map(({ replicas }) => replicas.length)).toEqual([2, 2, 2]);
  await encrypt();
  for (const ciphertext of ciphertexts)
    expect(Buffer.from((await client.decrypt({ key: DATA, ciphertext })).plaintext)).toEqual(message);
  expect((await refusal(settle(8))).message).toContain('the number must increase');
  await settle(9);
});

it("the runbook's last steps change the token PINs, verify the old and new audit logs, and create a backup", async () => {
  for (const name of ['a', 'b']) await putFile(restored!, `secrets/${name}.next`, `another-pin-${name}`);
  await editYaml(restored!, (yaml) => {
    for (const [i, name] of ['a', 'b'].entries())
      yaml.setIn(['tokens', i, 'next_pin'], { file: `secrets/${name}.next` });
  });
  await reload(admin);
  for (const step of ['6.', '7.', '8.']) await runbook.next(step);
  // The query that follows must not hide that the old log has another key.
  const forged = await runbook.paste('audit verify --directory', { '@log.vkey': '@new.vkey' });
  expect(forged.code, forged.printed).toBe(4);
  expect(runbook.left()).toEqual([]);
});

it('a restore continues the existing audit log if only the state directory is lost', async () => {
  await admin.admin('Freeze', { kind: 'key', subject: KEY, reason: 'after the second backup' });
  await restored!.end();
  rmSync(join(machine, 'state'), { recursive: true });
  const reference = new Guide('docs/reference/recovery.md', {
    cwd: work,
    fill,
    env: { LASTMILE_INSTANCE: machine },
  });
  await reference.next('Restore only the state');
  await start();
  expect((await refusal(sign(KEY))).reason).toBe('KEY_UNUSABLE');
  expect((await client.encrypt({ key: DATA, plaintext: message })).log.origin).toBe(origin);
  expect([...page.left(), ...reference.left()]).toEqual([]);
});
