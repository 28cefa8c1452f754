import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { operator, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { until } from '../../fault/broker/harness.ts';

/** Destroys a key version on real tokens. Only explicitly abandoned ciphertexts are lost. */

const KEY = 'payments/data';
const reason = 'a test';

let instance: RunningInstance;
let client: LastmileClient;
let admin: ControlClient;
beforeAll(async () => {
  instance = await startInstance({
    prepare: (directory) =>
      appendFile(
        join(directory, 'policy.yaml'),
        `\nkeys:\n  - { id: data, keys: [${KEY}], destroyAfter: 5s }\n`,
      ),
  });
  client = await workload(instance, 'payments');
  admin = await operator(instance);
});
afterAll(async () => {
  client?.close();
  admin?.close();
  await instance?.stop();
});

const versionOne = async () =>
  (await admin.admin('GetKey', { key: KEY })).versions.find(({ version }) => version === 1);

test('destroys a key version only once its ciphertexts are re-encrypted or abandoned, and allows cancelling during the delay', async () => {
  const encrypt = () => client.encrypt({ key: KEY, plaintext: Buffer.from('a card number') });
  const [kept, thrownAway] = [await encrypt(), await encrypt()];
  const of = { key: KEY, version: 1, reason };
  await admin.admin('PrepareKeyVersion', { key: KEY, reason });
  await admin.admin('ActivateKeyVersion', { ...of, version: 2 });
  expect(await refusal(admin.admin('DestroyKeyVersion', of))).toMatchObject({ reason: 'CONFLICT' });
  await admin.admin('DeactivateKeyVersion', of);
  const { ciphertext } = await client.reEncrypt({ key: KEY, ciphertext: kept.ciphertext });
  expect(await admin.admin('GetOutstanding', { key: KEY, version: 1 })).toMatchObject({ total: 1 });
  expect(await refusal(admin.admin('DestroyKeyVersion', of))).toMatchObject({ reason: 'CONFLICT' });

  const opened = () => client.decrypt({ key: KEY, ciphertext: thrownAway.ciphertext });
  await admin.admin('DestroyKeyVersion', { ...of, abandon: 1 });
  expect(await refusal(opened())).toMatchObject({ reason: 'KEY_UNUSABLE' });
  await admin.admin('ResumeKeyVersion', of);
  expect(Buffer.from((await opened()).plaintext).toString()).toBe('a card number');

  await expect(admin.admin('DestroyKeyVersion', { ...of, abandon: 1 })).rejects.toThrow('is still read');
  await admin.admin('DestroyKeyVersion', { ...of, abandon: 1, acceptReads: true });
  await until('it is destroyed', async () => (await versionOne())?.state === 'destroyed');
  expect(await refusal(admin.admin('ResumeKeyVersion', of))).toMatchObject({ reason: 'CONFLICT' });
  expect(Buffer.from((await client.decrypt({ key: KEY, ciphertext })).plaintext).toString()).toBe(
    'a card number',
  );
});
