// @module-tag slow

/** A key pool on a real broker: filling, claiming, the reports, a restart and a restore. */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const RULE = `
  - { id: signer, workloads: ["${PAYMENTS}"], keys: ["dns/*"], operations: [claim-key, sign], limits: [{ max: 50, per: 1h, by: workload }] }
`;
const ES256 = { pool: 'dns', algorithm: 'ES256' };
const message = Buffer.from('example.org. SOA');

function commandsIn(directory: string) {
  const run = (line: string) => typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
  async function lastmile(line: string): Promise<string> {
    const { code, out, err } = await run(line);
    expect(code, `${line}\n${out}${err}`).toBe(0);
    return out + err;
  }
  return { run, lastmile };
}

it('fills a pool, reports its claims, and spends its unclaimed keys in a restore', async () => {
  let instance = await startInstance({ prepare: (own) => endPolicyWith(own, RULE) });
  onTestFinished(() => instance.stop());
  const { directory } = instance;
  const { run, lastmile } = commandsIn(directory);
  const fillAdvice = async () =>
    /`lastmile (keys pool fill [^`]+)`/.exec((await run('status --json')).out)?.[1];

  expect(await lastmile('keys pool fill dns --algorithm ES256 --size 3')).toContain('(3 new)');
  expect(await lastmile('keys pool fill dns --algorithm ES256 --size 3')).toContain('(0 new)');
  expect((await run('keys pool fill dns --algorithm A256GCM')).err).toContain('a pool holds keys for');
  expect(await fillAdvice()).toBeUndefined();

  await using before = await workload(instance, 'payments');
  const [id, label] = [Uint8Array.of(0xab, 0), new TextEncoder().encode('zone\u001b[2J')];
  const { key, version } = await before.claimKey({ ...ES256, id, label });
  await before.sign({ key, version, message });
  const [listed] = await before.listKeys({ keys: [key] });
  expect(listed?.pool).toEqual({ name: 'dns', state: 'claimed', version, id, label });
  const table = await lastmile('keys pool list dns');
  expect(table).toMatch(new RegExp(`${key} +claimed +${PAYMENTS} +ab00 +zone`));
  expect(table).not.toContain('\u001b');
  expect((await run(`keys rotate ${key} --reason test`)).err).toContain('never rotated');
  expect(await fillAdvice()).toBe('keys pool fill dns --algorithm ES256 --size 9');

  expect(await lastmile('audit query --operation claim-key')).toContain(key);
  expect(await lastmile('policy simulate policy.yaml')).toMatch(/now allowed: +0/);
  const suggested = await lastmile('policy suggest');
  expect(suggested).toMatch(/dns\/\*.*claim-key/s);
  expect(suggested).not.toContain('would deny');
  const explain = `policy explain --workload ${PAYMENTS} --operation claim-key --algorithm ES256 --key`;
  await lastmile(`${explain} dns/pool-es256-000001`);
  expect((await run(`${explain} ${key}`)).out).toContain('this pool key is claimed');
  const policy = readFileSync(join(directory, 'policy.yaml'), 'utf8');
  writeFileSync(join(directory, 'less.yaml'), policy.replace('claim-key, ', ''));
  expect((await run('policy diff less.yaml policy.yaml')).out).toContain('claim-key');
  await lastmile(`audit verify ${pinOf(await lastmile('audit verifier-key'))}`);
  expect(await lastmile('workload add knot --key zones --allow claim-key --allow sign --dry-run')).toContain(
    'zones/*',
  );

  await lastmile('backup create early');
  const lost = await before.claimKey(ES256);
  await instance.end();
  for (const name of ['state', 'audit']) rmSync(join(directory, name), { recursive: true });
  const report = await lastmile('restore early --reason test');
  expect(report).toMatch(/pool keys spent: +2\n.*keys pool fill/s);
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], /^origin: +(\S+)/m.exec(report)?.[1]));
  instance = await serveInstance({ parent: join(directory, '..'), directory });
  await lastmile('unfreeze rule all-after-restore --reason test');

  await using after = await workload(instance, 'payments');
  await after.sign({ key, version, message });
  await expect(after.sign({ key: lost.key, message })).rejects.toThrow('holds no claim');
  await expect(after.claimKey(ES256)).rejects.toThrow('has no unused ES256 key');
  await lastmile((await fillAdvice()) ?? 'no advice');
  expect(await fillAdvice()).toBeUndefined();
  expect((await after.claimKey(ES256)).key).toBe('dns/pool-es256-000012');
  await after.releaseKey({ key });
  await expect(after.sign({ key, version, message })).rejects.toThrow('holds no claim');
});

it.each([
  ['a restore of a backup that is older than the pool', 'restore early --reason test'],
  ['a total loss', 'restore --discard-history --reason test'],
])('fills a pool with new keys after %s', async (_, recovery) => {
  let instance = await startInstance({ prepare: (own) => endPolicyWith(own, RULE) });
  onTestFinished(() => instance.stop());
  const { directory } = instance;
  const { lastmile } = commandsIn(directory);
  async function claimedPublicKey() {
    await using client = await workload(instance, 'payments');
    const { key, version } = await client.claimKey(ES256);
    await client.sign({ key, version, message });
    return await lastmile(`public-key ${key} --as payments`);
  }
  await lastmile('backup create early');
  await lastmile('keys pool fill dns --algorithm ES256 --size 1');
  const lost = await claimedPublicKey();

  await instance.end();
  for (const name of ['state', 'audit']) rmSync(join(directory, name), { recursive: true });
  const origin = /^origin: +(\S+)/m.exec(await lastmile(recovery))?.[1];
  if (origin !== undefined) await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], origin));
  instance = await serveInstance({ parent: join(directory, '..'), directory });
  await lastmile('unfreeze rule all-after-restore --reason test');

  await lastmile('keys pool fill dns --algorithm ES256 --size 1');
  expect(await claimedPublicKey()).not.toBe(lost);
  expect(await lastmile('keys pool list')).not.toContain('000001');
  expect(await lastmile('keys unknown')).toContain('dns/pool-es256-000001');
});

it('spends the unclaimed keys of a broker whose missing history is discarded', async () => {
  let instance = await startInstance({ prepare: (own) => endPolicyWith(own, RULE) });
  onTestFinished(() => instance.stop());
  const { directory } = instance;
  const { lastmile } = commandsIn(directory);
  await instance.end();
  for (const name of ['state', 'audit']) rmSync(join(directory, name), { recursive: true });
  instance = await serveInstance({ parent: join(directory, '..'), directory });
  await lastmile('keys pool fill dns --algorithm ES256 --size 2');
  await instance.end();

  expect(await lastmile('restore --discard-history --reason test')).toMatch(/pool keys spent: +2\n/);
  instance = await serveInstance({ parent: join(directory, '..'), directory });
  await lastmile('unfreeze rule all-after-restore --reason test');
  await using client = await workload(instance, 'payments');
  await expect(client.claimKey(ES256)).rejects.toThrow('has no unused ES256 key');
});
