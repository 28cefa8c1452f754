/** A key that has made a typed signature stays closed to raw signing, whatever becomes of its rule and of the state. */

import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const SIGNS = `
  - { id: team-signs, workloads: ["${PAYMENTS}"], keys: ["team/*"], operations: [sign] }
`;
const MINTS = `  - { id: team-mints, workloads: ["${PAYMENTS}"], keys: [team/jwt, team/unused], operations: [sign-jwt] }
`;

let instance: RunningInstance;
const at = (name: string) => join(instance.directory, name);

const run = (line: string) =>
  typeIn(instance.directory, line.split(' '), '', { LASTMILE_INSTANCE: instance.directory });

async function lastmile(line: string): Promise<string> {
  const { out, err } = await run(line);
  return out + err;
}

async function expectOnlyTypedKeyClosed(): Promise<void> {
  await using client = await workload(instance, 'payments');
  const sign = (key: string) => client.sign({ key, algorithm: 'ES256', message: 'any bytes' });
  await expect(sign('team/jwt')).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
  await sign('team/unused');
}

beforeAll(async () => {
  instance = await startInstance({ prepare: (own) => endPolicyWith(own, SIGNS + MINTS) });
  for (const key of ['jwt', 'unused'])
    await lastmile(`keys create team/${key} --purpose sign --algorithm ES256`);
  await lastmile('backup create early');
  await using client = await workload(instance, 'payments');
  await client.signJwt({ key: 'team/jwt', claims: {}, lifetimeSeconds: 60 });
  writeFileSync(at('policy.yaml'), readFileSync(at('policy.yaml'), 'utf8').replace(MINTS, ''));
  await lastmile('policy reload');
}, 120_000);
afterAll(() => instance.stop());

it('is refused once its rule is deleted', expectOnlyTypedKeyClosed);

it('is described alike by `keys show`, `policy explain` and reviews', async () => {
  expect(await lastmile('keys show team/jwt')).toMatch(/raw signing: +never/);
  expect(await lastmile('keys show team/unused')).not.toContain('raw signing');
  const explain = `policy explain --workload ${PAYMENTS} --operation sign --key`;
  expect(await lastmile(`${explain} team/jwt`)).toContain('this key has made a typed signature');
  expect(await lastmile(`${explain} team/unused`)).not.toContain('typed signature');
  for (const time of ['', ` --at ${new Date().toISOString()}`]) {
    const usersOf = async (key: string) => {
      const { out } = await run(`audit access-review --json --as auditor${time} --key ${key}`);
      return JSON.parse(out).workloads;
    };
    expect(await usersOf('team/unused')).toHaveLength(1);
    expect(await usersOf('team/jwt')).toEqual([]);
  }
});

it('is refused after the restore of a state that predates the signature', async () => {
  await instance.end();
  rmSync(at('state'), { recursive: true });
  await lastmile('restore early --keep-log --reason test');
  // The log's policy is newer than the backup's.
  await lastmile('audit accept --reason test');
  instance = await instance.serveAgain();
  await expectOnlyTypedKeyClosed();
});

it('is refused after the restore of a backup that predates the signature, into a new audit log', async () => {
  const policy = readFileSync(at('policy.yaml'));
  await instance.end();
  rmSync(at('state'), { recursive: true });
  renameSync(at('audit'), at('old-audit'));
  const report = await lastmile('restore early --log old-audit --reason test');
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], /^origin: +(\S+)/m.exec(report)[1]));
  writeFileSync(at('policy.yaml'), policy);
  instance = await serveInstance({ parent: at('..'), directory: instance.directory });
  await lastmile('unfreeze rule all-after-restore --reason test');
  await expectOnlyTypedKeyClosed();
});

it('is refused with a version that never made a typed signature, after a crash', async () => {
  await lastmile('keys rotate team/jwt --overlap 0s --no-wait --reason test');
  const active = async () => JSON.parse(await lastmile('keys show team/jwt --json')).at(-1);
  await expect.poll(active, { timeout: 30_000 }).toMatchObject({ version: 2, state: 'active' });
  await instance.end('SIGKILL');
  instance = await instance.serveAgain();
  await expectOnlyTypedKeyClosed();
});
