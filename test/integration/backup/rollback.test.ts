// A backup predates two rollbacks and a suspension, which a restore must read from the audit log.

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { startInstance } from '../../fakes/instance/instance.ts';

test('restoring an older backup preserves a later rotation rollback and a later key version suspension', {
  timeout: 300_000,
}, async () => {
  let instance = await startInstance();
  onTestFinished(() => instance.stop());
  const { directory } = instance;
  async function lastmile(line) {
    const { code, out, err } = await typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
    expect(code, `${line}: ${err}`).toBe(0);
    return out;
  }
  for (const key of ['payments/data', 'payments/jwt'])
    await lastmile(`keys rotate ${key} --overlap 0 --keep 1h --no-wait --reason test`);
  await lastmile('backup create before');
  await lastmile('keys rotation roll-back payments/data payments/jwt --reason test');
  await lastmile('keys suspend payments/jwt@2 --reason test');

  await instance.end();
  rmSync(join(directory, 'state'), { recursive: true });
  await lastmile('restore before --reason test --keep-log');
  instance = await instance.serveAgain();
  expect(await lastmile('keys show payments/data')).toContain('deactivated (rolled back)');
  expect(await lastmile('keys show payments/jwt')).toContain('suspended');
  expect(await lastmile('keys rotation list')).not.toContain('payments/');
  await lastmile('keys resume payments/data@2 payments/jwt@2 --reason test');

  // Resuming a suspension leaves a rolled-back version so, and a replay does not deactivate it permanently.
  for (const command of [
    'rotation roll-back payments/data',
    'suspend payments/data@2',
    'resume payments/data@2',
  ])
    await lastmile(`keys ${command} --reason test`);
  await instance.end();
  rmSync(join(directory, 'state'), { recursive: true });
  await lastmile('restore before --reason test --keep-log');
  instance = await instance.serveAgain();
  expect(await lastmile('keys show payments/data')).toContain('deactivated (rolled back)');
});
