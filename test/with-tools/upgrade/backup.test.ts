// @module-tag slow

/** Restores a backup of this build with the previous release, as an operator does after a rollback. */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { MAIN, runCommand } from '../../fakes/commands/run-command.ts';
import { serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { OldRelease, previousRelease } from '../cluster/old-release.ts';

const release = new OldRelease(previousRelease());

beforeAll(() => release.build(), 600_000);
afterAll(() => release.remove());

it('the previous release verifies and restores a backup of this build', { timeout: 600_000 }, async () => {
  const renewal = { workloads: ['spiffe://example.org/hosts/app'] };
  let instance = await startInstance({
    prepare: (directory) => editYaml({ directory }, (yaml) => yaml.set('renewal', renewal)),
  });
  onTestFinished(() => instance.stop());
  const { directory } = instance;
  async function run(program: string, line: string): Promise<string> {
    const env = { LASTMILE_INSTANCE: directory, LASTMILE_TIMEOUT: '60' };
    const { code, out, err } = await runCommand(line.split(' '), { program, cwd: directory, env });
    expect(code, `${line}: ${out}${err}`).toBe(0);
    return out;
  }
  await run(MAIN, 'backup create backup');
  await instance.end();
  for (const lost of ['state', 'audit']) rmSync(join(directory, lost), { recursive: true });

  await run(release.program, 'backup verify backup');
  const [, origin] = /^origin: +(\S+)/m.exec(await run(release.program, 'restore backup --reason test'));
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], origin));
  instance = await serveInstance({ parent: join(directory, '..'), directory, program: release.program });
  await using client = await workload(instance, 'payments');
  const { log } = await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: 'a message' });
  expect(log.origin).toBe(origin);
});
