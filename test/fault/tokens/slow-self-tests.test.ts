import { afterAll, beforeAll, expect, it } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import {
  entries,
  operator,
  status,
  tokenOf,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';

/** Token b logs in, but its first self-test does not return. */
const module = new FaultyCryptoki(MODULE);
let instance: RunningInstance;
let admin: ControlClient;

beforeAll(async () => {
  module.delay('C_GetAttributeValue', 600_000);
  instance = await startInstance({
    prepare: async (directory) => {
      await editYaml({ directory }, (config) => {
        config.setIn(['tokens', 1, 'module'], module.module);
        for (const [name, value] of Object.entries(module.environment))
          config.setIn(['tokens', 1, 'environment', name], value);
        config.setIn(['tokens', 1, 'hang_limit'], '5m');
      });
    },
  });
  admin = await operator(instance);
});
afterAll(async () => {
  admin?.close();
  await instance?.stop();
  module.remove();
});

const run = (...words: string[]) =>
  runLastmile([...words, '--instance', instance.directory, '--as', 'operator']);

it('starts and signs while one token has tested no key, and shows the progress', async () => {
  const client = await workload(instance, 'payments');
  await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: 'm' }).finally(() => client.close());
  const [use] = await entries(admin, { operation: 'sign', limit: 1 });
  expect(use!.attempts).toMatchObject([{ token: tokenOf(await status(admin), 'a').serial, outcome: 'ok' }]);
  expect(await run('status')).toMatch(/^b: 0 of \d+ key versions are self-tested/m);
});

it('does not put a key in doubt because a worker crashed during its self-test', async () => {
  module.delay('C_GetAttributeValue', 0);
  module.crash('C_GenerateRandom');
  const isRecovered = ({ restarts, state, untestedKeys }) =>
    restarts > 0 && state === 'ready' && untestedKeys === 0;
  await untilStatus(admin, (now) => isRecovered(tokenOf(now, 'b')));
  const proofs = await entries(admin, { operation: 'prove', limit: 100 });
  const { key } = proofs.find(({ decision }) => decision === 'deny')!;
  const dossier = await run('keys', 'dossier', key!, '--json');
  expect(JSON.parse(dossier)).toMatchObject({ concerns: [] });
});
