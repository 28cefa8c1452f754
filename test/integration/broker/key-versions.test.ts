// @module-tag acceptance
// @module-tag from-sources

import { createPublicKey, verify } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { entries, operator, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { until } from '../../fault/broker/harness.ts';

/** Adds and retires key versions under load, without affecting workloads. */

const KEY = 'payments/jwt';
const MESSAGE = Buffer.from('a message');

let instance: RunningInstance;
let client: LastmileClient;
let admin: ControlClient;
/** The key versions and states that a watching verifier has received. The watch stops when its client closes. */
const told: string[] = [];
let following: Promise<void>;
beforeAll(async () => {
  instance = await startInstance();
  client = await workload(instance, 'payments');
  admin = await operator(instance);
  following = follow(client);
});
afterAll(async () => {
  client?.close();
  await following;
  admin?.close();
  await instance?.stop();
});

async function follow(verifier: LastmileClient): Promise<void> {
  for await (const { keys } of verifier.watchKeys({ keys: [KEY], accepts: ['ES256', 'PS256'] }))
    told.push(...keys.flatMap(({ versions }) => versions.map(({ version, state }) => `${version} ${state}`)));
}

const reason = 'a test';
const isGood = async ({
  signature,
  version,
}: {
  signature: Uint8Array;
  version: number;
}): Promise<boolean> => {
  // The version may have been compromised since it signed.
  const { pem } = await client.getPublicKey({ key: KEY, version, passive: true });
  return verify('sha256', MESSAGE, { key: createPublicKey(pem), dsaEncoding: 'ieee-p1363' }, signature);
};

/** Signs in 16 concurrent loops during `change`, then checks that new signatures use `version`. */
async function signWhile(change: () => Promise<unknown>, version: number): Promise<ReadonlySet<number>> {
  const seen = new Set<number>();
  let isChanged = false;
  let isOver = false;
  const signer = async (): Promise<void> => {
    while (!isOver) {
      const isAfter = isChanged;
      const signed = await client.sign({ key: KEY, algorithm: 'ES256', message: MESSAGE });
      expect(await isGood(signed)).toBe(true);
      seen.add(signed.version);
      if (!isAfter) continue;
      expect(signed.version).toBe(version);
      isOver = true;
    }
  };
  const signers = Array.from({ length: 16 }, signer);
  await change();
  isChanged = true;
  await Promise.all(signers);
  return seen;
}

test("publishes a prepared version's public key, and signs with it only after activation", async () => {
  expect(await signWhile(() => admin.admin('PrepareKeyVersion', { key: KEY, reason }), 1)).toEqual(
    new Set([1]),
  );
  const { pem } = await client.getPublicKey({ key: KEY, version: 2 });
  expect(pem).not.toBe((await client.getPublicKey({ key: KEY })).pem);
  expect(
    await refusal(client.sign({ key: KEY, version: 2, algorithm: 'ES256', message: MESSAGE })),
  ).toMatchObject({
    reason: 'KEY_UNUSABLE',
  });
  await signWhile(() => admin.admin('ActivateKeyVersion', { key: KEY, version: 2, reason }), 2);
  expect((await client.getPublicKey({ key: KEY })).version).toBe(2);
});

test('signing switches to the previous key version when the current one is marked compromised under load, and no request fails', async () => {
  await signWhile(() => admin.admin('CompromiseKeyVersion', { key: KEY, version: 2, reason }), 1);
  const pinned = client.sign({ key: KEY, version: 2, algorithm: 'ES256', message: MESSAGE });
  expect(await refusal(pinned)).toMatchObject({ reason: 'KEY_UNUSABLE' });
  const auditor = await operator(instance, 'auditor');
  const said = await entries(auditor, { key: KEY, kind: 'method' });
  auditor.close();
  expect(said.filter(({ operation }) => operation === 'Admin.CompromiseKeyVersion')).toMatchObject([
    { performed: 'yes', detail: { why: reason, settings: { version: 2, state: 'compromised' } } },
    { detail: { stage: 'begun' } },
  ]);
});

test('rotates automatically under load, and replaces a compromised last version immediately', async () => {
  await signWhile(async () => {
    const { rotation } = await admin.admin('RotateKey', {
      key: KEY,
      reason,
      overlapSeconds: 1,
      keepSeconds: 0,
    });
    expect(rotation).toMatchObject({ version: 3, step: 'activate' });
    await until(
      'the rotation is over',
      async () => (await admin.admin('ListRotations', {})).rotations.length === 0,
    );
  }, 3);
  const { versions } = await admin.admin('GetKey', { key: KEY });
  expect(versions.map(({ state }) => state)).toEqual(['deactivated', 'compromised', 'active']);
  expect(told).toContain('3 pre-activation');
  expect(told.indexOf('3 active')).toBeGreaterThan(told.indexOf('3 pre-activation'));
  const { consumers } = await admin.admin('ListKeyConsumers', { key: KEY });
  expect(consumers).toMatchObject([{ versions: [3, 2, 1], knownVersion: 3 }]);
  await signWhile(async () => {
    const { active } = await admin.admin('CompromiseKeyVersion', { key: KEY, version: 3, reason });
    expect(active).toBe(4);
  }, 4);
});

test('rotating to an algorithm that a workload does not accept needs an override, and the workload can prefetch the new public key', async () => {
  const lastmile = (...args: readonly string[]) => runLastmile([...args, '--instance', instance.directory]);
  const manifest = readFileSync(new URL('../../../broker/client/package.json', import.meta.url), 'utf8');
  const { name, version } = JSON.parse(manifest) as Record<string, string>;
  const other = { key: KEY, reason, algorithm: 'ES384', verifiersChecked: 'asked' };
  expect((await refusal(admin.admin('RotateKey', other))).message).toContain('sa/api (ES256, PS256)');
  for (const overruleWorkloads of [false, true]) {
    const planned = await admin.admin('PlanRotations', {
      settings: { ...other, selectors: [KEY], overruleWorkloads },
    });
    expect(JSON.stringify(planned).includes('(ES256, PS256)')).toBe(!overruleWorkloads);
  }
  await admin.admin('PrepareKeyVersion', { ...other, overruleWorkloads: true });
  const poll = `public-key ${KEY} --format jwks --with-next --accepts ES256 --accepts ES384 --as payments`;
  expect(JSON.parse(await lastmile(...poll.split(' ')))).toMatchObject({
    keys: [{ alg: 'ES256' }, { alg: 'ES384' }],
  });
  expect(await lastmile('keys', 'consumers', KEY)).toMatch(
    new RegExp(` ${name}/${version} +ES256 .* fetched 5`),
  );
});

test('a deactivated version still decrypts while the new one encrypts', async () => {
  const key = 'payments/data';
  const plaintext = Buffer.from('a card number');
  const before = await client.encrypt({ key, plaintext });
  await admin.admin('PrepareKeyVersion', { key, reason });
  await admin.admin('ActivateKeyVersion', { key, version: 2, reason });
  await admin.admin('DeactivateKeyVersion', { key, version: 1, reason });
  const after = await client.encrypt({ key, plaintext });
  expect([before.version, after.version]).toEqual([1, 2]);
  for (const { ciphertext } of [before, after])
    expect(Buffer.from((await client.decrypt({ key, ciphertext })).plaintext)).toEqual(plaintext);
});

test('raising min_decrypt_version lists the affected ciphertexts and blocks older data keys, even for a retried request', async () => {
  const key = 'payments/data';
  const lastmile = (...args: readonly string[]) =>
    runLastmile(['keys', ...args, '--instance', instance.directory]);
  const { wrapped } = await client.generateDataKey({ key });
  await admin.admin('PrepareKeyVersion', { key, reason });
  await admin.admin('ActivateKeyVersion', { key, version: 3, reason });
  await admin.admin('DeactivateKeyVersion', { key, version: 2, reason });
  const open = (id: number) =>
    client.decrypt({ key, ciphertext: wrapped }, { requestId: Buffer.alloc(16, id) });
  await open(1);
  expect(await lastmile('min-decrypt-version', `${key}@3`, '--reason', reason)).toMatch(
    /is 3; it was 1\n.*\n1 +spiffe\S+ +1 .*\n2 +spiffe\S+ +2 .*data@1 --lower/s,
  );
  for (const id of [1, 2]) expect(await refusal(open(id))).toMatchObject({ reason: 'KEY_UNUSABLE' });
  expect(await lastmile('show', key)).toMatch(/min decrypt version:? +3: this version cannot decrypt/);
});

test('compromised and deactivated versions stay unusable after SIGKILL', async () => {
  await instance.end('SIGKILL');
  instance = await instance.serveAgain();
  client.close();
  client = await workload(instance, 'payments');
  expect((await client.sign({ key: KEY, algorithm: 'ES256', message: MESSAGE })).version).toBe(4);
  await using again = await operator(instance);
  expect((await again.admin('GetKey', { key: 'payments/data' })).versions[0]?.minDecryptVersion).toBe(3);
  for (const [key, version] of [
    [KEY, 2],
    ['payments/data', 1],
  ] as const) {
    const use =
      key === KEY
        ? client.sign({ key, version, algorithm: 'ES256', message: MESSAGE })
        : client.encrypt({ key, version, plaintext: MESSAGE });
    expect(await refusal(use)).toMatchObject({ reason: 'KEY_UNUSABLE' });
  }
});
