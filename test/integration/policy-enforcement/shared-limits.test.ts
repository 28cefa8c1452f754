/** Tests a monthly limit that two rules share on a real broker, across reloads and a crash. */

import { appendFile, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { periodOf } from '../../../policy/counting/calendar-period.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { operator, PAYMENTS, refusal, workload } from '../../fakes/instance/instance-clients.ts';

// A month must not end during the test. It ends ten hours apart in these zones.
const zone = ['UTC', 'Pacific/Honolulu'].find(
  (one) => periodOf({ unit: 'month', zone: one }, Date.now()).endsAt > Date.now() + 3_600_000,
);
const rule = (name: string) =>
  `  - { id: by-${name}, workloads: ["${PAYMENTS}"], keys: [shared/${name}], operations: [sign], limits: [monthly] }\n`;
const POLICY = `\n${rule('a')}${rule('b')}limits:\n  monthly: { max: 2, per: month, zone: ${zone}, by: workload }\n`;

it('keeps the count of a shared monthly limit across reloads and a crash', async () => {
  let instance = await startInstance({
    prepare: (directory) => appendFile(join(directory, 'policy.yaml'), POLICY),
  });
  let admin = await operator(instance);
  let client = await workload(instance, 'payments', { maxAttempts: 1 });
  onTestFinished(async () => {
    client.close();
    admin.close();
    await instance.stop();
  });
  const sign = (name: string) =>
    client.sign({ key: `shared/${name}`, algorithm: 'ES256', message: Buffer.from('m') });
  async function expectExhausted(): Promise<void> {
    for (const name of ['a', 'b']) {
      expect(await refusal(sign(name))).toMatchObject({
        reason: 'RATE_LIMITED',
        metadata: { retry_after: expect.stringMatching(/^[\d.]+s$/) },
      });
    }
  }
  async function reload(from: string, to: string): Promise<void> {
    const file = join(instance.directory, 'policy.yaml');
    await writeFile(file, (await readFile(file, 'utf8')).replace(from, to));
    await admin.admin('ReloadPolicy', {});
  }

  for (const name of ['a', 'b']) {
    await admin.admin('CreateKey', { key: `shared/${name}`, purpose: 'sign', algorithms: ['ES256'] });
    await sign(name);
  }
  await expectExhausted();
  await reload('id: by-a', 'id: renamed');
  await expectExhausted();

  client.close();
  admin.close();
  await instance.end('SIGKILL');
  for (const end of ['', '-wal', '-shm']) {
    await rm(join(instance.directory, 'state', `limits.db${end}`), { force: true });
  }
  instance = await instance.serveAgain();
  admin = await operator(instance);
  client = await workload(instance, 'payments', { maxAttempts: 1 });
  await expectExhausted();

  await reload('monthly: { max: 2', 'monthly: { max: 3');
  await sign('b');
  await expectExhausted();
});
