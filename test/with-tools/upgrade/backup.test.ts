// @module-tag slow

/** Exchanges backups between this build and release 0.7.0, whose backups lack the lifetimes of renewals. */

import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { MAIN, runCommand } from '../../fakes/commands/run-command.ts';
import { serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { OldRelease } from '../cluster/old-release.ts';

const release = new OldRelease('d82c93cce');

describe.runIf(release.isAvailable)('backups and release 0.7.0', { timeout: 600_000 }, () => {
  beforeAll(() => release.build(), 600_000);
  afterAll(() => release.remove());

  it.each([
    ['0.7.0 verifies and restores a backup of this build', MAIN, release.program],
    ['this build verifies and restores a backup of 0.7.0', release.program, MAIN],
  ])('%s', async (_, writer, reader) => {
    const renewal = { workloads: ['spiffe://example.org/hosts/app'] };
    let instance = await startInstance({
      program: writer,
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
    await run(writer, 'backup create backup');
    expect(existsSync(join(directory, 'backup/state/renewal-lifetimes.json'))).toBe(writer === MAIN);
    await instance.end();
    for (const lost of ['state', 'audit']) rmSync(join(directory, lost), { recursive: true });

    await run(reader, 'backup verify backup');
    const [, origin] = /^origin: +(\S+)/m.exec(await run(reader, 'restore backup --reason test'));
    await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], origin));
    instance = await serveInstance({ parent: join(directory, '..'), directory, program: reader });
    await using client = await workload(instance, 'payments');
    const { log } = await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: 'a message' });
    expect(log.origin).toBe(origin);
  });
});
