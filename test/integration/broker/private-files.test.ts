import { statSync } from 'node:fs';
import { chmod, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { workload } from '../../fakes/instance/instance-clients.ts';
import { eachLiveFile } from '../../fakes/instance/live-files.ts';

let instance: RunningInstance;
let umask: number;

beforeAll(async () => {
  // The most permissive umask: the broker's file modes must not depend on it.
  umask = process.umask(0);
  instance = await startInstance();
});
afterAll(async () => {
  process.umask(umask);
  await instance?.stop();
});

/** Lists the state, log and token files with group or other permissions. */
function open(): string[] {
  const look = (path: string) => ({ path, mode: statSync(path).mode & 0o777 });
  return ['state', 'audit', 'tokens']
    .map((part) => join(instance.directory, part))
    .flatMap((top) => [look(top), ...eachLiveFile(top, look)])
    .filter(({ mode }) => (mode & 0o077) !== 0)
    .map(({ path, mode }) => `${path} ${mode.toString(8)}`);
}

async function sign(): Promise<void> {
  const client = await workload(instance, 'payments');
  try {
    await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('x') });
  } finally {
    client.close();
  }
}

describe("permissions of the broker's files", () => {
  test('creates owner-only files even with umask 0', async () => {
    await sign();
    expect(open()).toEqual([]);
  });

  test('tightens permissive database modes at the next start', async () => {
    await instance.end();
    const state = join(instance.directory, 'state');
    const databases = (await readdir(state)).filter((name) => name.endsWith('.db'));
    expect(databases).toContain('state.db');
    for (const name of databases) await chmod(join(state, name), 0o644);
    expect(open()).not.toEqual([]);
    instance = await instance.serveAgain();
    await sign();
    expect(open()).toEqual([]);
  });
});
