import { chmodSync, chownSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { loadConfig } from '../../../broker/server/config/config.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { operator, status } from '../../fakes/instance/instance-clients.ts';
import { lastmileJson } from '../../fakes/instance/instance-people.ts';
import { editYaml } from '../../fakes/instance-config.ts';

/** Leaves each worker only its token's own subdirectory, which no configuration names. */
async function hideOwners(directory: string): Promise<void> {
  for (const token of ['a', 'b']) {
    for (const name of ['', 'objects', 'softhsm2.conf']) {
      chownSync(join(directory, 'tokens', token, name), 0, 0);
      chmodSync(join(directory, 'tokens', token, name), 0o755);
    }
  }
}

it.runIf(process.getuid?.() === 0)(
  'workers keep their users through edits, restarts and a restore',
  async () => {
    let instance = await startInstance({ prepare: hideOwners });
    onTestFinished(async () => void (await instance.stop()));
    const at = (name: string) => join(instance.directory, name);
    const serveAndExpect = async (second: string) => {
      instance = await instance.serveAgain();
      await using admin = await operator(instance);
      const workers = (await status(admin)).processes.filter(({ role }) => role.startsWith('token worker'));
      expect(workers).toMatchObject([
        { role: `token worker ${second}`, uid: 64_011, state: 'ready' },
        { role: 'token worker a', uid: 64_010, state: 'ready' },
      ]);
    };
    await instance.end();
    await editYaml(instance, (yaml) => yaml.set('tokens', yaml.toJS().tokens.toReversed()));
    await serveAndExpect('b');

    // The later rename is recognised only if the reload records the new settings.
    await editYaml(instance, (yaml) => yaml.setIn(['tokens', 0, 'environment', 'SITE'], 'north'));
    await lastmileJson(instance, ['config', 'reload']);
    await lastmileJson(instance, ['backup', 'create', at('backup')]);
    await instance.end();
    renameSync(loadConfig(at('lastmile.yaml')).state, at('lost-state'));
    await lastmileJson(instance, ['restore', at('backup'), '--keep-log', '--reason', 'test']);
    await editYaml(instance, (yaml) => yaml.setIn(['tokens', 0, 'name'], 'c'));
    await serveAndExpect('c');
  },
);
