// @module-tag slow

/** Rolls back rotations in a cluster of this build and release 0.2.0, which comes from the git history. */

import { afterAll, beforeAll, expect, it } from 'vitest';
import { startCluster } from '../../fakes/cluster/cluster.ts';
import { MAIN } from '../../fakes/instance/instance.ts';
import { OldRelease } from './old-release.ts';

const [DATA, JWT] = ['payments/data', 'payments/jwt'];
const message = Buffer.from('hello');
const release = new OldRelease('143a45c1');

beforeAll(() => release.build(), 300_000);
afterAll(() => release.remove());

it.runIf(release.isAvailable).each([
  ['the leader', 0],
  ['a follower', 1],
])(
  'after a key rotation is undone, a 0.2.0 broker (%s) still decrypts and verifies with that version, and obeys suspend and resume',
  { timeout: 300_000 },
  async (_, place) => {
    await using cluster = await startCluster({ brokers: 2, programs: [release.program, release.program] });
    const old = cluster.brokers[place];
    const current = cluster.brokers[1 - place];
    await current.stop();
    await current.startWith(MAIN);
    await using operator = await current.operator();
    await using atOld = await old.workload('payments', { deadlineMs: 28_000 });
    await using atCurrent = await current.workload('payments', { deadlineMs: 28_000 });
    const change = async (method, more = {}) => {
      for (const key of [DATA, JWT]) await operator.admin(method, { key, reason: 'test', ...more });
    };
    const write = (client) =>
      Promise.all([
        client.encrypt({ key: DATA, plaintext: message }),
        client.sign({ key: JWT, algorithm: 'ES256', message }),
      ]);
    const defaults = async (client) => (await write(client)).map(({ version }) => version);
    const expectAtBoth = async (observe, expected) => {
      for (const client of [atOld, atCurrent])
        await expect.poll(() => observe(client), { timeout: 60_000 }).toEqual(expected);
    };

    await change('RotateKey', { overlapSeconds: 0, keepSeconds: 3600, noWait: true });
    await expectAtBoth(defaults, [2, 2]);
    const [{ ciphertext }, { signature }] = await write(atOld);
    const read = (client) =>
      Promise.all(
        [
          client.decrypt({ key: DATA, ciphertext }).then(({ plaintext }) => message.equals(plaintext)),
          client
            .verify({ key: JWT, version: 2, algorithm: 'ES256', message, signature })
            .then(({ valid }) => valid),
        ].map((result) => result.catch(({ reason }) => reason)),
      );

    await change('RollBackRotation');
    await expectAtBoth(defaults, [1, 1]);
    await expectAtBoth(read, [true, true]);
    await change('ResumeKeyVersion', { version: 2 });
    await expectAtBoth(defaults, [2, 2]);
    await change('RollBackRotation');
    await change('SuspendKeyVersion', { version: 2 });
    await expectAtBoth(read, ['KEY_UNUSABLE', 'KEY_UNUSABLE']);
    await change('ResumeKeyVersion', { version: 2 });
    await expectAtBoth(read, [true, true]);
  },
);
