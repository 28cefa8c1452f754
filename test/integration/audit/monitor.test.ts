import { spawn } from 'node:child_process';
import { on } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, it, onTestFinished } from 'vitest';
import { parseDocument } from 'yaml';
import { MAIN, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { operator } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

it('`audit monitor` verifies per-subject chain heads, raises an alarm when the broker is killed, and clears it on restart', async () => {
  let instance = await startInstance();
  onTestFinished(async () => void (await instance.stop()));
  const { directory } = instance;
  await using admin = await operator(instance);
  const { verifierKey } = await admin.audit('GetCheckpoint', { commitHeads: true });
  const committed = async () => (await admin.admin('GetStatus', {})).headsSize;
  const onDemand = await committed();
  expect(onDemand).toBeGreaterThan(0);

  const file = join(directory, 'lastmile.yaml');
  const yaml = parseDocument(await readFile(file, 'utf8'));
  yaml.setIn(['audit', 'heads_interval'], '1h');
  await writeFile(file, String(yaml));
  await runLastmile(['config', 'reload', '--instance', directory]);
  await expect.poll(committed, { timeout: 20_000 }).toBeGreaterThan(onDemand);
  await admin.audit('GetCheckpoint', { fresh: true });

  const where = [
    '--instance',
    directory,
    '--state',
    join(directory, 'monitor.db'),
    '--verifier-key',
    verifierKey,
  ];
  const monitor = spawn(
    process.execPath,
    [MAIN, ...'audit monitor --as auditor --json --interval 200ms'.split(' '), ...where],
    { stdio: ['ignore', 'pipe', 'inherit'] },
  );
  onTestFinished(() => void monitor.kill());
  const lines = on(createInterface(monitor.stdout), 'line', { close: ['close'] });
  const next = async () => JSON.parse((await lines.next()).value?.[0]);
  expect(await next()).toMatchObject({ event: 'checked', commitments: 2, alarms: [] });
  await instance.end('SIGKILL');
  expect(await next()).toMatchObject({ event: 'alarm', kind: 'silent' });
  instance = await instance.serveAgain();
  expect(await next()).toMatchObject({ event: 'cleared', kind: 'silent' });
});

it('raises no alarm for a broker that has not reached its first checkpoint', async () => {
  const instance = await startInstance({
    prepare: (directory) =>
      editYaml({ directory }, (yaml) => yaml.setIn(['audit', 'checkpoint_interval'], '1h')),
  });
  onTestFinished(async () => void (await instance.stop()));
  await using admin = await operator(instance);
  const { verifierKey } = await admin.audit('GetCheckpoint', {});
  const { directory } = instance;
  const where = [
    '--instance',
    directory,
    '--state',
    join(directory, 'monitor.db'),
    '--verifier-key',
    verifierKey,
  ];
  expect(await runLastmile(['audit', 'monitor', '--once', '--grace', '100ms', ...where])).toContain(
    'no alarm',
  );
});
