/** Starts a broker whose data volume is not mounted, with and without `data_id`. */

import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { commandsOf, expectRemedy } from '../../fakes/monitoring/alarms.ts';

const key = 'accounts/recovery';
const KEY = `${key} --purpose encrypt --algorithm A256GCM --token a`;
const POLICY = `
  - { id: accounts, workloads: ["${PAYMENTS}"], keys: [${key}], operations: [encrypt, decrypt], limits: [{ max: 600, per: 1m, by: workload }] }
keys:
  - { id: recovery, keys: [${key}], maxDecryptions: 1 }
`;
const QUERY = 'audit query --since 30d --kind key-use';
const DISCARD = 'restore --discard-history --reason test';

it('a broker without its data alerts, imports no key and keeps records locked, or refuses to start if the data is pinned', async () => {
  let instance = await startInstance({ prepare: (own) => endPolicyWith(own, POLICY) });
  onTestFinished(() => instance.stop());
  const { directory } = instance;
  async function lastmile(line: string, expected = 0) {
    const { code, out, err } = await typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
    expect(code, `${line}: ${err}`).toBe(expected);
    return out + err;
  }
  async function start() {
    instance = await serveInstance({ parent: join(directory, '..'), directory });
  }
  function loseData() {
    for (const lost of ['state', 'audit']) rmSync(join(directory, lost), { recursive: true });
  }
  await lastmile(`keys create ${KEY}`);
  await using before = await workload(instance, 'payments');
  const { record } = await before.escrow({ key, secret: 'seed', passcode: '1234' });
  async function recover() {
    await using client = await workload(instance, 'payments');
    return await client.recover({ key, record, passcode: '1234' });
  }
  async function expectLock() {
    await lastmile(`keys import ${KEY} --label ${key}#1`);
    await expect(recover()).rejects.toThrow('counters were lost');
  }
  const id = readFileSync(join(directory, 'state/data-id'), 'utf8').trim();
  await lastmile('backup create early');
  expect(await lastmile('status')).not.toContain('history is missing');
  await instance.end();
  expect(await lastmile(DISCARD, 2)).toContain('nothing was discarded');

  loseData();
  await start();
  await instance.end();
  await start();
  expect(await lastmile('status')).toContain('history is missing');
  expect(await lastmile(`keys import ${KEY} --label ${key}#1`, 1)).toContain('started without data');
  expect(await lastmile(`keys unknown ${key} --adopt --reason test`, 1)).toContain('started without data');
  expect(await lastmile(QUERY, 5)).toContain('may be lost');
  await lastmile('policy simulate policy.yaml', 5);
  const alarms = async () => JSON.parse(await lastmile('status --json')).alarms;
  await expectRemedy('history-missing', alarms, async (alarm) => {
    await instance.end();
    await lastmile(`${QUERY} --directory audit`, 5);
    await lastmile(commandsOf(alarm).at(-1).join(' '));
    await lastmile(`${QUERY} --directory audit`);
    await start();
  });
  await expectLock();
  await instance.end();

  loseData();
  await editYaml(instance, (yaml) => yaml.set('data_id', id));
  await expect(start()).rejects.toThrow(/Mount.*restore BACKUP.*--discard-history/);
  await lastmile(`${DISCARD} --nothing-lost`, 2);
  await lastmile(`${DISCARD} early`, 2);
  expect(existsSync(join(directory, 'state'))).toBe(false);
  expect(await lastmile('config check')).toContain('data is missing');
  await lastmile('restore early --reason test');
  expect(await lastmile('config check')).not.toContain('data is missing');

  loseData();
  await lastmile(DISCARD);
  await start();
  expect(await lastmile('status')).not.toContain('history is missing');
  await expect(recover()).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE' });
  await lastmile('unfreeze rule all-after-restore --reason test');
  await expectLock();
  expect(await lastmile(QUERY, 5)).toContain('may be lost');
  const policy = join(directory, 'policy.yaml');
  writeFileSync(policy, readFileSync(policy, 'utf8').replace('maxDecryptions: 1', '$&, decryptionEpoch: 2'));
  await lastmile('policy reload');
  expect(Buffer.from((await recover()).secret).toString()).toBe('seed');
}, 240_000);
