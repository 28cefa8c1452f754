// @module-tag slow
// @module-tag starts-first

import { readdirSync, readFileSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { operator, workload } from '../../fakes/instance/instance-clients.ts';
import { bundled } from '../../fakes/runner/run-cache.ts';
import { KEY, until, verifyAudit } from './harness.ts';

let instance: RunningInstance;
afterAll(() => instance?.stop());

const killedAt = () => readFileSync(join(instance.directory, 'killed-at'), 'utf8').split('\n').slice(0, -1);
/** SoftHSM has a file for each object. */
const objects = () =>
  readdirSync(instance.directory, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.object'))
    .sort();

/** Creates and destroys a key, restarting the broker whenever it dies. */
async function destroyNew(key: string): Promise<void> {
  const version = { key, version: 1, reason: 'a test' };
  {
    await using admin = await operator(instance);
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
    await admin.admin('DeactivateKeyVersion', version);
  }
  for (let isRunning = true; ; isRunning = false) {
    const kills = killedAt().length;
    try {
      if (!isRunning) instance = await instance.serveAgain();
      const died = new AbortController();
      void instance.ended.then(() => died.abort());
      const call = { signal: died.signal };
      await using admin = await operator(instance);
      const state = async () => (await admin.admin('GetKey', { key }, call)).versions[0]?.state;
      if ((await state()) === 'deactivated') await admin.admin('DestroyKeyVersion', version, call);
      return await until(`${key} is destroyed`, async () => (await state()) === 'destroyed', 60_000);
    } catch (error) {
      if (killedAt().length === kills) throw error;
      await instance.ended;
    }
  }
}

it('key destruction completes and leaves other keys intact when the broker is killed at each step', async () => {
  instance = await startInstance({
    program: await bundled('test/fault/broker/dying-broker'),
    prepare: async (directory) => {
      await appendFile(join(directory, 'killed-at'), '');
      await appendFile(
        join(directory, 'policy.yaml'),
        '\nkeys:\n  - { id: old, keys: ["old/*"], destroyAfter: 1s }\n',
      );
    },
  });
  const before = objects();
  expect(before.length).toBeGreaterThan(4);
  // A kill can skip a later crash point for that key, so repeat until a key is destroyed without a kill.
  for (let kills = -1; kills < killedAt().length;) {
    kills = killedAt().length;
    await destroyNew(`old/k${kills}`);
    expect(objects(), killedAt().join()).toEqual(before);
  }
  expect(killedAt().filter((place) => place.includes('token'))).toHaveLength(4);
  for (const step of ['schedule', 'destroying', 'found nothing', 'destroyed'])
    expect(killedAt()).toEqual(expect.arrayContaining([`before ${step}`, `after ${step}`]));
  await using client = await workload(instance, 'payments');
  expect(await client.sign({ key: KEY, algorithm: 'ES256', message: Buffer.from('m') })).toMatchObject({
    version: 1,
  });
  expect(JSON.parse(await verifyAudit(instance))).toMatchObject({ isSound: true });
});
