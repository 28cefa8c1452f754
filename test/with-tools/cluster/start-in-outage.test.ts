/** Starts a member while the shared database cannot be written. */

import { expect, it } from 'vitest';
import { startCluster } from '../../fakes/cluster/cluster.ts';

const PATIENTLY = { timeout: 60_000, interval: 500 };

it('encrypts after a start with only a standby or with no database, and counts both blocks later', {
  timeout: 170_000,
}, async () => {
  await using cluster = await startCluster({ brokers: 1, standby: 'synchronous' });
  const [broker] = cluster.brokers;
  const { primary, standby } = cluster.postgres;
  const reserved = async () => {
    const { out } = await broker.type('keys show payments/data');
    return Number(/(\d+) of 4294967296 reserved/.exec(out)?.[1]);
  };
  // The key's canary took one block, and the start another.
  const before = 65_536 + 4096;
  await expect.poll(reserved, PATIENTLY).toBe(before);
  await broker.stop();

  for (const server of [primary, standby]) {
    await server.stop();
    await broker.start();
    expect(await broker.type('encrypt payments/data', 'payments', 'a secret')).toMatchObject({ code: 0 });
    await broker.kill();
  }

  await primary.start();
  await standby.start();
  await broker.start();
  await expect.poll(reserved, PATIENTLY).toBe(before + 3 * 4096);
});
