import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { stockPython } from './python-program.ts';
import { counterpart, HERE, must, PYTHON } from './support.ts';

counterpart('a Python client that uses only the standard grpcio package', [PYTHON], () => {
  let python: string;
  let stubs: string;
  let instance: RunningInstance;
  beforeAll(async () => {
    ({ python, stubs } = await stockPython());
    instance = await startInstance();
  });
  afterAll(async () => {
    await instance?.stop();
  });
  const target = (): string => `127.0.0.1:${instance.workloadsPort}`;

  test('signs, verifies locally, and decodes error details from calls and streams', async () => {
    const said = await must(python, [join(HERE, 'python/client.py'), instance.directory, target(), stubs]);
    expect(JSON.parse(said)).toEqual({
      verifies: true,
      altered: false,
      valid: true,
      refusal: {
        code: 'PERMISSION_DENIED',
        info: {
          reason: 'POLICY_DENIED',
          domain: 'lastmile',
          metadata: expect.objectContaining({ performed: 'no' }),
        },
      },
      refused: [3, 50, 77, 199],
      signed: 196,
    });
  });
});
