// @module-tag slow

/** Runs every command of docs/guides/upgrade.md and docs/reference/live-upgrade.md as written, under load. */

import { readFileSync, symlinkSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { STEPS } from '../../../broker/server/upgrade/messages.ts';
import { STATE_SCHEMA } from '../../../broker/state/sqlite/database.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { Builds, NEWER_STATE, upgrade } from '../../fakes/instance/builds.ts';
import type { RunningInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  PAYMENTS,
  refusal,
  status,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import {
  descendants,
  findings,
  isRunning,
  KEY,
  Load,
  publicKeyOf,
  wholeLog,
} from '../../fault/broker/harness.ts';
import { startTreasury, writeProfiles } from '../approvals/treasury.ts';

const message = Buffer.from('a message');
const builds = new Builds();
let instance: RunningInstance;
let client: LastmileClient;
let admin: ControlClient;
let load: Load;
let guide: Guide;
let reference: Guide;

beforeAll(async () => {
  const limited = `  - { id: twice, workloads: ["${PAYMENTS}"], keys: [limited/key], operations: [sign], limits: [{ max: 2, per: 1d, by: key }] }\n`;
  const treasury = await startTreasury((directory) => appendFile(join(directory, 'policy.yaml'), limited));
  instance = await builds.adopt(treasury.instance);
  await writeProfiles(instance);
  symlinkSync(instance.directory, join(builds.directory, '.lastmile'));
  [client, admin] = await Promise.all([workload(instance, 'payments'), operator(instance)]);
  for (const key of ['limited/key', 'treasury/batch'])
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
  load = new Load(client, 'upgrade', 2);
  const reader = {
    cwd: builds.directory,
    fill: {
      '/opt': builds.directory,
      '/var/lib/lastmile': instance.directory,
      'lastmile-NEW': 'lastmile-0.10.0',
      'lastmile-OLD': 'lastmile-0.1.0',
      'schema-N': `schema-${STATE_SCHEMA}`,
    },
    env: { LASTMILE_INSTANCE: instance.directory },
    instead: {
      'dpkg -i lastmile-0.10.0-linux-x64.deb': () => builds.link('0.10.0'),
      'dpkg -i lastmile-0.1.0-linux-x64.deb': () => builds.link('0.1.0'),
      'systemctl stop lastmile': () => instance.end(),
      'systemctl start lastmile': async () => {
        instance = await instance.serveAgain();
      },
    },
  };
  guide = new Guide('docs/guides/upgrade.md', reader);
  reference = new Guide('docs/reference/live-upgrade.md', reader);
});

afterAll(async () => {
  await load?.stop();
  client?.close();
  admin?.close();
  await instance?.stop();
  builds[Symbol.dispose]();
});

const sign = (key: string, options = {}) => client.sign({ key, algorithm: 'ES256', message }, options);
const warnings = async (): Promise<string> => (await status(admin)).warnings.join('\n');

it('the reference lists the same upgrade steps as the code', () => {
  const page = readFileSync(new URL('../../../docs/reference/live-upgrade.md', import.meta.url), 'utf8');
  const section = page.split(/^#+ /m).find((text) => text.startsWith('Handover steps')) ?? '';
  expect([...section.matchAll(/^\| `([a-z-]+)` \|/gm)].map(([, step]) => step)).toEqual(Object.keys(STEPS));
});

it('restricts upgrades to operators, and refuses a rollback before the first upgrade', async () => {
  await using auditor = await operator(instance, 'auditor');
  for (const method of ['UpgradeBroker', 'RollBackBroker', 'DrainBroker'] as const)
    expect((await refusal(auditor.admin(method, { reason: 'why not' }))).reason).toBe('POLICY_DENIED');
  expect((await upgrade(instance, '--back')).err).toMatch(
    /is still serving; it has not replaced another build/,
  );
});

it('a live upgrade preserves rate limit usage, and a call that was waiting for approval still gets its signature', async () => {
  await sign('limited/key');
  const { approval = '' } = (await refusal(sign('treasury/batch'))).metadata;
  const retried: unknown[] = [];
  const waiting = sign('treasury/batch', {
    waitForApproval: true,
    deadlineMs: 100_000,
    onRetry: (_: number, error: unknown) => retried.push(error),
  });
  const before = descendants(instance.pid);
  builds.make('0.10.0');
  await guide.next();

  expect(before.filter(isRunning)).toEqual([]);
  expect(retried).toMatchObject([{ reason: 'APPROVAL_REQUIRED', performed: 'no', metadata: { approval } }]);
  const approve = [
    'approvals',
    'approve',
    approval,
    '--as',
    'alice',
    '--ssh-key',
    join(instance.directory, 'approvers/alice'),
    '--yes',
  ];
  expect(await typeIn(builds.directory, approve)).toMatchObject({ code: 0 });
  expect((await waiting).signature).toHaveLength(64);
  await sign('limited/key');
  expect((await refusal(sign('limited/key'))).reason).toBe('RATE_LIMITED');
});

it('rolls back without leaking processes', async () => {
  const processes = descendants(instance.pid).length;
  await guide.next('Roll back');
  expect(descendants(instance.pid)).toHaveLength(processes);
  expect(await warnings()).not.toContain('which a restart would run');
  builds.install('0.10.0');
  expect(await warnings()).toContain('which a restart would run');
  expect((await upgrade(instance, '--back')).err).toContain('it has not replaced another build');
});

it("live upgrades under load fail no request, audit every signature and close each outgoing broker's audit log cleanly", async () => {
  await load.stop();
  expect(load.errors).toEqual([]);
  expect(findings(load.held, await publicKeyOf(client), await wholeLog(admin))).toEqual([]);
  const opened = await entries(admin, { operation: 'log.open', limit: 2 });
  expect(opened.map(({ detail }) => detail?.['previous'])).toEqual(['closed', 'closed']);
});

it('refuses `upgrade --back` after a database schema change, and a manual rollback keeps freezes issued since the upgrade', async () => {
  builds.install('9.0.0', NEWER_STATE);
  const { out } = await upgrade(instance);
  expect(out).not.toContain('--back');
  reference.shows('After a schema change', out);
  expect((await upgrade(instance, '--back')).err).toMatch(
    /is still serving; the previous build cannot read the state/,
  );
  await admin.admin('Freeze', { kind: 'key', subject: 'limited/key', reason: 'meanwhile' });

  await reference.follow('After a schema change');
  client.close();
  admin.close();
  [client, admin] = await Promise.all([workload(instance, 'payments'), operator(instance)]);
  expect((await admin.admin('GetUpgrade', {})).program).toBe(builds.programOf('0.1.0'));
  expect((await refusal(sign('limited/key'))).message).toContain('frozen');
});

it('a draining broker still signs while it reports `not-serving`, then exits with all its child processes', async () => {
  const processes = descendants(instance.pid);
  await guide.follow('Drain and stop');
  const [{ state }] = await Promise.all([status(admin), sign(KEY)]);
  expect(state).toBe('not-serving');
  expect(await instance.ended).toBe(0);
  // The offline host's journey follows that section.
  guide.without('Move from npm to the package');
  // npm-upgrade.test.ts follows that section.
  guide.without("Move to the machine's Node");
  // test/journeys/limits.test.ts runs that search.
  guide.without('Find free retries');
  expect([processes.filter(isRunning), guide.left(), reference.left()]).toEqual([[], [], []]);
});
