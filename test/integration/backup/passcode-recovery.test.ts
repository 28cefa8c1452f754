/** Tests passcode records across a restore that loses the end of the audit log. */

import { hash } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const key = 'accounts/recovery';
const POLICY = `
  - { id: accounts, workloads: ["${PAYMENTS}"], keys: [${key}], operations: [encrypt, decrypt], limits: [{ max: 600, per: 1m, by: workload }] }
keys:
  - { id: recovery, keys: [${key}], maxDecryptions: 1 }
`;

it('restoring a backup older than all passcode guesses locks passcode-protected secrets until `decryptionEpoch` is raised', async () => {
  let instance = await startInstance({ prepare: (own) => endPolicyWith(own, POLICY) });
  onTestFinished(() => instance.stop());
  const { directory } = instance;
  async function lastmile(line: string) {
    const { code, out, err } = await typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
    expect(code, err).toBe(0);
    return out + err;
  }
  await lastmile(`keys create ${key} --purpose encrypt --algorithm A256GCM`);
  await using before = await workload(instance, 'payments');
  const { record } = await before.escrow({ key, secret: 'seed', passcode: '1234' });
  const correct = { key, record, passcode: '1234' };
  await lastmile('backup create early');
  await expect(before.recover({ ...correct, passcode: '0000' })).rejects.toThrow('attempts left: 0');
  await expect(before.recover(correct)).rejects.toThrow('no decryption attempts left');
  expect(await lastmile('policy simulate policy.yaml')).toMatch(/now allowed: +0\ncannot replay: +1/);
  const impact = await lastmile(`audit impact --workload ${PAYMENTS}`);
  expect(impact).toMatch(/1\s+record\s+is\s+locked.*1\s+record\s+may\s+be\s+forged/s);
  expect(impact).toContain(hash('sha256', record.subarray(16)));
  expect(impact).not.toContain('disclosed');

  await instance.end();
  for (const lost of ['state', 'audit']) rmSync(join(directory, lost), { recursive: true });
  const report = await lastmile('restore early --reason test');
  expect(report).toMatch(/budgets spent: +maxDecryptions of recovery\n.*`decryptionEpoch`/s);
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], /^origin: +(\S+)/m.exec(report)[1]));
  instance = await serveInstance({ parent: join(directory, '..'), directory });
  await lastmile('unfreeze rule all-after-restore --reason test');
  await using after = await workload(instance, 'payments');
  await expect(after.recover(correct)).rejects.toThrow('counters were lost');

  const policy = join(directory, 'policy.yaml');
  writeFileSync(policy, readFileSync(policy, 'utf8').replace('maxDecryptions: 1', '$&, decryptionEpoch: 2'));
  await lastmile('policy reload');
  expect(Buffer.from((await after.recover(correct)).secret).toString()).toBe('seed');
});
