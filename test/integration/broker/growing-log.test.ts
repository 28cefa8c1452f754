import { cp, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { operator, workload } from '../../fakes/instance/instance-clients.ts';

/** Reads and copies an audit log, with only directory access, while a broker writes it. */

let instance: RunningInstance;
let admin: ControlClient;
let client: LastmileClient;
let scratch: string;
let verifierKey: string;
let isOver = false;
let signing: Promise<void>;

beforeAll(async () => {
  instance = await startInstance();
  admin = await operator(instance);
  client = await workload(instance, 'payments');
  scratch = await mkdtemp(join(tmpdir(), 'lastmile-log-'));
  ({ verifierKey } = await admin.audit('GetCheckpoint', {}));
  signing = (async () => {
    const message = Buffer.from('an order');
    while (!isOver)
      await Promise.all(
        Array.from({ length: 16 }, () => client.sign({ key: 'payments/jwt', algorithm: 'ES256', message })),
      );
  })();
});

afterAll(async () => {
  isOver = true;
  await signing;
  client?.close();
  admin?.close();
  await instance?.stop();
  await rm(scratch, { recursive: true, force: true });
});

/** Returns the exit code and output of `audit verify`. */
async function verify(directory: string): Promise<{ readonly code: number; readonly said: string }> {
  try {
    const said = await runLastmile([
      'audit',
      'verify',
      '--directory',
      directory,
      '--verifier-key',
      verifierKey,
    ]);
    return { code: 0, said };
  } catch (error) {
    const said = String(error);
    return { code: Number(/ended with (\d+)/.exec(said)?.[1]), said };
  }
}

/** Retries when files vanish, like rerunning rsync. */
async function copyTiles(copy: string): Promise<void> {
  for (;;) {
    try {
      await cp(join(instance.directory, 'audit', 'tile'), join(copy, 'tile'), { recursive: true });
      return;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }
}

/** Appends an entry and publishes a larger tree, which removes the previous tree's partial tiles. */
async function grow(): Promise<void> {
  await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('another order') });
  await admin.audit('GetCheckpoint', { fresh: true });
}

describe('the audit log of a busy broker', () => {
  it('`audit verify` accepts the live directory', async () => {
    for (let i = 0; i < 4; i++) {
      const [{ code, said }] = await Promise.all([verify(join(instance.directory, 'audit')), grow(), grow()]);
      expect(said).toMatch(/result: +valid\n/);
      expect(code).toBe(0);
    }
  });

  it('a copy verifies if the tiles were copied after the checkpoint and tree head', async () => {
    for (let i = 0; i < 3; i++) {
      const copy = join(scratch, `after-${i}`);
      for (const name of ['checkpoint', 'treehead'])
        await cp(join(instance.directory, 'audit', name), join(copy, name));
      await grow();
      await copyTiles(copy);
      expect(await verify(copy)).toMatchObject({ code: 0, said: expect.stringMatching(/result: +valid\n/) });
    }
  });

  it('verification reports a copy as incomplete, not invalid, if its tiles were copied before a newer checkpoint', async () => {
    const copy = join(scratch, 'before');
    await copyTiles(copy);
    await grow();
    for (const name of ['checkpoint', 'treehead'])
      await cp(join(instance.directory, 'audit', name), join(copy, name));
    const { code, said } = await verify(copy);
    expect(code).toBe(5);
    expect(said).toContain('copy checkpoint and treehead first and tile/ after them');
    expect(said).not.toContain('INVALID');
  });
});
