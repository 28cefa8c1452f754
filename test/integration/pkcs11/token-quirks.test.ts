/** A whole broker whose token `a`, which holds the log key, has a blank serial, a shared login and vendor codes. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { typeTokens } from '../../fakes/instance/changing-tokens.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  status,
  tokenOf,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { editYaml, reload } from '../../fakes/instance-config.ts';
import { VendorModule } from '../../fakes/vendor-module.ts';
import { isServing, KEY, until, verifyAudit } from '../../fault/broker/harness.ts';

const device = new VendorModule(MODULE, { sharedLogin: true });
let instance: RunningInstance;
let admin: ControlClient;

const tokenA = async () => tokenOf(await status(admin), 'a');
const setOnA = (path: readonly string[], value: unknown) =>
  editYaml(instance, (yaml) => yaml.setIn(['tokens', 0, ...path], value));
const run = (...args: string[]) =>
  typeIn(instance.directory, [...args, '--instance', instance.directory, '--as', 'operator']);

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      await editYaml({ directory }, (yaml) => {
        yaml.setIn(['tokens', 0, 'module'], device.module);
        yaml.setIn(['tokens', 0, 'overrides'], yaml.createNode({ shared_login: true }));
        for (const [name, value] of Object.entries(device.environment))
          yaml.setIn(['tokens', 0, 'environment', name], value);
      });
    },
  });
  admin = await operator(instance);
});
afterAll(async () => {
  admin.close();
  await instance.stop();
  device.remove();
});

it("a config reload that changes a token's overrides replaces its worker, and the audit log and `tokens status` show them", async () => {
  const before = await tokenA();
  await setOnA(['overrides', 'max_message_bytes'], 2048);
  await reload(admin);
  const now = await status(admin);
  expect(isServing(now, 'a')).toBe(true);
  expect(tokenOf(now, 'a').workerPid).not.toBe(before.workerPid);
  const overrides = 'max_message_bytes: 2048; shared_login: true';
  expect((await run('tokens', 'status', 'a')).out).toContain(overrides);
  const [manifest] = await entries(admin, { kind: 'software-generation', limit: 1 });
  expect(manifest!.detail!['tokens']).toMatchObject([
    { name: 'a', profile: 'softhsm2', overrides },
    { name: 'b' },
  ]);
});

it.each([
  ['a wrong PIN', ['pin', 'file'], 'secrets/wrong.pin', 'rejected the PIN'],
  ['an override that breaks a key', ['overrides', 'lacks'], ['ES256'], 'ES256 on softhsm2'],
])(
  'rejects a config reload with %s, and keeps the token serving with its old settings',
  async (_, path, value, why) => {
    writeFileSync(join(instance.directory, 'secrets/wrong.pin'), 'not the PIN', { mode: 0o600 });
    const text = await setOnA(path, value);
    await expect(reload(admin)).rejects.toThrow(why);
    writeFileSync(join(instance.directory, 'lastmile.yaml'), text);
    expect(isServing(await status(admin), 'a')).toBe(true);
  },
);

it('if processes share one HSM login (`shared_login`), refuses commands that log in again, and swaps modules only after a drain', async () => {
  const { directory } = instance;
  const { workerPid, serial } = await tokenA();
  const doctor = ['doctor', '--config', 'lastmile.yaml', '--token', 'a', '--serial', serial];
  for (const { code, out, err } of [
    await run('upgrade', '--reason', 'test'),
    await typeTokens(directory, 'change-pin a --others-hold'),
    await typeIn(directory, doctor),
  ])
    expect([code === 0, out + err]).toEqual([false, expect.stringContaining('stop the broker')]);
  expect((await typeTokens(directory, 'swap-module a')).err).toContain('tokens drain a');
  expect((await tokenA()).workerPid).toBe(workerPid);
  for (const line of [`drain a --stranded ${(await tokenA()).soleKeys.length}`, 'swap-module a', 'undrain a'])
    expect(await typeTokens(directory, line.replace(' --stranded 0', ''))).toMatchObject({ code: 0 });
  expect(isServing(await status(admin), 'a')).toBe(true);
  expect((await tokenA()).workerPid).not.toBe(workerPid);
});

it('fails over to another token on a vendor-specific PKCS#11 error, and resumes signing checkpoints after recovery', async () => {
  const client = await workload(instance, 'payments');
  const sign = () => client.sign({ key: KEY, algorithm: 'ES256', message: Buffer.from('m') });
  device.set({ failingFunctions: ['C_Sign'], failureCode: 0x8000_0004 });
  await until('token a leaves the key', async () => {
    await sign();
    return (await tokenA()).unusableKeys.some((why) => why.includes('0x80000004'));
  });
  const attempts = (await entries(admin, { kind: 'key-use', key: KEY })).flatMap(
    (entry) => entry.attempts ?? [],
  );
  expect(attempts).toContainEqual(expect.objectContaining({ ckr: '0x80000004', performed: 'unknown' }));
  const { log } = await sign();
  client.close();
  device.set({ failingFunctions: undefined });
  await untilStatus(admin, (now) => isServing(now, 'a'));
  await until('a checkpoint covers the last signature', async () => {
    const { checkpoint } = await admin.audit('GetCheckpoint', {});
    return Number(checkpoint.split('\n')[1]) > log.leafIndex;
  });
  await verifyAudit(instance);
});

it('blocks a token with a blank serial number until `identity` is set in its configuration', async () => {
  const { serial } = await tokenA();
  device.set({ serial: '' });
  await instance.end();
  admin.close();
  instance = await instance.serveAgain();
  admin = await operator(instance);
  expect(await tokenA()).toMatchObject({
    state: 'blocked',
    restarts: 0,
    advice: expect.stringContaining('`identity`'),
  });
  await setOnA(['identity'], serial);
  await reload(admin);
  await untilStatus(admin, (now) => isServing(now, 'a'));
});
