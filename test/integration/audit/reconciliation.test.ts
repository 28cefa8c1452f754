/** One broker behind the counting shim: token a is compared with its log, token b with its usage counters. */

import { afterAll, beforeAll, expect, it } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  refusal,
  status,
  tokenOf,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml, reload } from '../../fakes/instance-config.ts';
import { CKA_USAGE_COUNT, CountingCryptoki, ckaIdOf } from '../../fakes/modules/counting-cryptoki.ts';
import { commandsOf, expectRemedy } from '../../fakes/monitoring/alarms.ts';

const JWT = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('pay') } as const;
const DATA = { key: 'payments/data' };
const TOKENS = ['a', 'b'];

let shim: CountingCryptoki;
let instance: RunningInstance;
let admin: ControlClient;
let auditor: ControlClient;
let payments: Awaited<ReturnType<typeof workload>>;
let ckaId: string;

async function connect(): Promise<void> {
  for (const client of [admin, auditor, payments]) client?.close();
  [admin, auditor, payments] = await Promise.all([
    operator(instance),
    operator(instance, 'auditor'),
    workload(instance, 'payments'),
  ]);
}

beforeAll(async () => {
  shim = new CountingCryptoki();
  instance = await startInstance({
    prepare: async (directory) => {
      await shim.install(directory);
      await editYaml({ directory }, (yaml) =>
        yaml.setIn(['reconciliation', 'tokens', 1], { name: 'b', counter: CKA_USAGE_COUNT }),
      );
    },
  });
  await connect();
  ckaId = await ckaIdOf(auditor, JWT.key);
});

afterAll(async () => {
  for (const client of [admin, auditor, payments]) client?.close();
  await instance?.stop();
  shim?.remove();
});

const reconcile = () => auditor.audit('Reconcile', {});
const signAround = (token: string) => shim.signAround({ ...instance, token }, ckaId);
const lastmile = (profile: string, ...args: string[]) =>
  runLastmile([...args, '--instance', instance.directory, '--as', profile]);

/** Returns one round's findings and acknowledges them, so that the next test starts clean. */
async function found(): Promise<string[]> {
  const { findings, problems } = await reconcile();
  for (const { token } of findings) await admin.admin('AcknowledgeFindings', { token, reason: 'a test' });
  return [...findings.map(({ kind, token, key, count }) => `${kind} ${token} ${key} ${count}`), ...problems];
}

async function useEveryWay(): Promise<void> {
  const { ciphertext } = await payments.encrypt({ ...DATA, plaintext: JWT.message });
  const { mac } = await payments.mac({ key: 'payments/webhook', message: JWT.message });
  await Promise.all([
    payments.sign(JWT),
    payments.signJwt({ key: 'payments/statements', claims: { sub: 'x' }, lifetimeSeconds: 60 }),
    payments.decrypt({ ...DATA, ciphertext }),
    payments.reEncrypt({ ...DATA, ciphertext }),
    payments.generateDataKey(DATA),
    payments.verifyMac({ key: 'payments/webhook', message: JWT.message, mac }),
  ]);
}

async function underLoad(work: () => Promise<unknown>): Promise<void> {
  let isOver = false;
  const load = Array.from({ length: 4 }, async () => {
    while (!isOver) await useEveryWay();
  });
  await Promise.all([
    ...load,
    work().finally(() => {
      isOver = true;
    }),
  ]);
}

it("each token worker's call count per key equals the audited requests plus the broker's internal calls", async () => {
  const { ciphertext } = await payments.encrypt({ ...DATA, plaintext: JWT.message });
  await admin.admin('PrepareKeyVersion', { ...DATA, reason: 'a test' });
  await admin.admin('ActivateKeyVersion', { ...DATA, version: 2, reason: 'a test' });
  await payments.reEncrypt({ ...DATA, ciphertext });
  await underLoad(async () => {
    for (let round = 0; round < 5; round++) expect(await found()).toEqual([]);
  });
  const keys = (await reconcile()).tokens
    .flatMap((token) => token.keys)
    .filter(({ key }) => key.startsWith('payments/'));
  expect(new Set(keys.filter((one) => one.entries > 0).map(({ key }) => key)).size).toBe(5);
  for (const one of keys) expect(one.worker, one.key).toBe(one.entries + one.own);
});

it("detects direct HSM access from the token's own log or usage counter, and reports it to operators and auditors", async () => {
  await underLoad(() => Promise.all(TOKENS.map(signAround)));
  const text = 'payments/jwt#1 on token a: 1 call counted by the token';
  await expect(lastmile('auditor', 'audit', 'reconcile')).rejects.toThrow(
    new RegExp(`ended with 4:.*finding: direct HSM access: ${text}`, 's'),
  );
  expect((await status(admin)).warnings).toContainEqual(
    expect.stringContaining(`direct HSM access: ${text}`),
  );
  expect(await entries(auditor, { key: JWT.key, operation: 'reconcile-finding' })).toHaveLength(2);
  const denied = await refusal(auditor.admin('AcknowledgeFindings', { token: 'a', reason: 'mine' }));
  expect(denied.reason).toBe('POLICY_DENIED');
  expect(await lastmile('operator', 'audit', 'acknowledge', 'a', '--reason', 'a test')).toContain(
    `acknowledged: direct HSM access: ${text}`,
  );
  expect(await found()).toEqual(['around-the-broker b payments/jwt#1 1']);
});

it('detects a signature that the broker did not request from the worker', async () => {
  shim.signUnasked();
  await payments.sign(JWT);
  expect(await found()).toEqual([expect.stringMatching(/^around-the-broker [ab] payments\/jwt#1 1$/)]);
});

it('raises no finding for bad ciphertexts, a killed worker, a module swap or an upgrade', async () => {
  const { ciphertext } = await payments.encrypt({ ...DATA, plaintext: JWT.message });
  await underLoad(async () => {
    await refusal(payments.decrypt({ ...DATA, ciphertext, associatedData: JWT.message }));
    const pidOf = (now: Awaited<ReturnType<typeof status>>, name: string) =>
      now.processes.find(({ role }) => role === `token worker ${name}`)!.pid;
    const before = await status(admin);
    const replaced = (name: string) =>
      untilStatus(
        admin,
        (now) => pidOf(now, name) !== pidOf(before, name) && tokenOf(now, name).state === 'ready',
      );
    process.kill(pidOf(before, 'a'), 'SIGKILL');
    await replaced('a');
    await admin.admin('SwapModule', { tokens: ['b'], reason: 'a test', trialSeconds: 1 });
    await replaced('b');
    expect((await reconcile()).findings).toEqual([]);
    await lastmile('operator', 'upgrade', '--reason', 'a test');
  });
  expect(await found()).toEqual([]);
});

it('detects signatures created while the broker was stopped', async () => {
  await useEveryWay();
  await instance.end();
  await Promise.all(TOKENS.map(signAround));
  instance = await instance.serveAgain();
  await connect();
  expect(await found()).toEqual(TOKENS.map((token) => `around-the-broker ${token} payments/jwt#1 1`));
});

it('reports a token without a usage counter in `status` and `audit verify`', async () => {
  await editYaml(instance, (yaml) => yaml.deleteIn(['reconciliation', 'tokens', 1]));
  await reload(admin);
  expect(await found()).toEqual([]);
  expect((await status(admin)).warnings).toContainEqual(
    expect.stringMatching(/^cannot detect direct HSM access: .* token b;/),
  );
  const pin = pinOf(await lastmile('auditor', 'audit', 'verifier-key'));
  const verified = await lastmile('auditor', 'audit', 'verify', pin);
  expect(verified).toMatch(/^cannot detect direct HSM access: .* token b$/m);
  expect(verified).toContain(`token a was compared with its log ${shim.log}`);
  expect(verified.match(/^finding: direct HSM access/gm)).toHaveLength(5);
});

it('the alarms about a bypass outlast the usage log, and end by their remedies', async () => {
  const alarms = async () => (await status(admin)).alarms;
  const setCounts = async (tokens) => {
    await editYaml(instance, (yaml) => yaml.setIn(['reconciliation', 'tokens'], tokens));
    await reload(admin);
  };
  await signAround('a');
  await reconcile();
  await setCounts([]);
  await expectRemedy('reconciliation-findings-open', alarms, (total) =>
    expectRemedy('broker-bypassed', alarms, async (bypass) => {
      expect(bypass).toMatchObject({ severity: 'critical', about: ['a'] });
      expect(commandsOf(bypass)).toEqual(commandsOf(total).slice(1));
      await lastmile('operator', ...commandsOf(bypass)[0]);
    }),
  );
  await expectRemedy('token-without-usage-log', alarms, () =>
    setCounts(TOKENS.map((name) => ({ name, log: shim.log }))),
  );
});
