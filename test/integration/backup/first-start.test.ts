// @module-tag slow

/** Tests what an operator sees after each kind of restore. The tests run in order. */

import { appendFile, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { loadConfig } from '../../../broker/server/config/config.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { lastmile, lastmileJson } from '../../fakes/instance/instance-people.ts';
import { editYaml } from '../../fakes/instance-config.ts';

let instance: RunningInstance;
const at = (name: string): string => join(instance.directory, name);

async function run(...args: string[]): Promise<string> {
  const { code, out, err } = await lastmile(instance, args);
  expect(code, err).toBe(0);
  return out;
}

async function restore(lost: 'state' | 'everything', ...more: string[]): Promise<string> {
  await instance.end();
  const { state, audit } = loadConfig(at('lastmile.yaml'));
  if (lost === 'everything') await rename(audit.directory, at('lost-log'));
  await rename(state, at(`lost-${lost}`));
  const args = ['restore', at('backup'), '--reason', 'test', ...(lost === 'state' ? ['--keep-log'] : [])];
  const { origin } = await lastmileJson<{ origin: string }>(instance, [...args, ...more]);
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], origin));
  instance = await instance.serveAgain();
  return origin;
}

beforeAll(async () => {
  instance = await startInstance();
  await run('audit', 'verifier-key', '--out', at('old.vkey'));
  await run('freeze', 'workload', 'spiffe://example.org/before', '--reason', 'test');
  await run('backup', 'create', at('backup'));
  await run('freeze', 'workload', 'spiffe://example.org/after', '--reason', 'test');
});
afterAll(() => instance?.stop());

it('describes the replay after --keep-log as expected', async () => {
  await restore('state');
  expect(await run('status')).toMatch(/a freeze \[state-behind-log.*\n.*this is expected after a restore/);
});

it('reports no lost state in a new log, and names its origin to a holder of the old verifier key', async () => {
  const origin = await restore('everything');
  expect(await run('status')).not.toContain('the state was older');
  const { code, out } = await lastmile(instance, ['audit', 'verify', '--verifier-key', `@${at('old.vkey')}`]);
  expect(code).toBe(4);
  expect(out).toContain(`different logs, ${origin} and `);
});

it('keeps a superseded policy file inactive through reloads and an upgrade, until the command that `status` prints', async () => {
  const status = () => lastmileJson<{ policyHash: string; policyRefusal: string }>(instance, ['status']);
  const old = await readFile(at('policy.yaml'));
  await appendFile(at('policy.yaml'), '# later\n');
  await run('policy', 'reload');
  const { policyHash } = await status();
  for (const name of ['backup', 'lost-log', 'lost-everything']) await rm(at(name), { recursive: true });
  await run('backup', 'create', at('backup'));
  await instance.end();
  await writeFile(at('policy.yaml'), old);
  await restore('everything');

  process.kill(instance.pid, 'SIGHUP');
  await instance.says(/policy not reloaded/);
  await run('config', 'reload');
  await run('upgrade', '--reason', 'test');
  expect(await status()).toMatchObject({ policyHash, policyRefusal: expect.stringContaining('superseded') });

  const [, keep = ''] = /to keep the stored policy, run `lastmile (.*)`/.exec(await run('status')) ?? [];
  await run(...keep.split(' '));
  expect(await status()).toMatchObject({ policyHash, policyRefusal: '' });
});

it("refuses workloads under the backup's policy if the log shows a later one, until an operator keeps it", async () => {
  const sign = () => lastmile(instance, ['sign', 'payments/jwt', at('policy.yaml'), '--as', 'payments']);
  for (const name of ['backup', 'lost-log', 'lost-everything']) await rm(at(name), { recursive: true });
  await run('backup', 'create', at('backup'));
  const old = await readFile(at('policy.yaml'));
  await appendFile(at('policy.yaml'), '# lost\n');
  await run('policy', 'reload');
  await instance.end();
  await writeFile(at('policy.yaml'), old);
  await restore('everything', '--log', at('lost-log'));

  await run('policy', 'reload');
  expect((await sign()).err).toMatch(/STATE_UNAVAILABLE.*choose its policy.*finds the commands/s);
  const status = await run('status');
  expect(status).toContain('every workload is refused');
  const [, keep = ''] =
    /the active policy is the right one.*?lastmile (policy activate .*?'…')/s.exec(status) ?? [];
  await run(...keep.split(' '));
  await run('unfreeze', 'rule', 'all-after-restore', '--reason', 'test');
  expect(await sign()).toMatchObject({ code: 0 });
});
