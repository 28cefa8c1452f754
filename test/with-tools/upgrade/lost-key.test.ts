// @module-tag slow

/** A member loses a key in a cluster with release 0.7.0, whose heartbeats list no versions. The tests run in order. */

import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { type ClusterBroker, startCluster } from '../../fakes/cluster/cluster.ts';
import { MAIN } from '../../fakes/commands/run-command.ts';
import { readProfile, refusal } from '../../fakes/instance/instance-clients.ts';
import { HidingCryptoki } from '../../fakes/modules/hiding-cryptoki.ts';
import { OldRelease } from '../cluster/old-release.ts';
import { BACK, cliOf, install, newCli, PATIENTLY, succeeds } from './previous-release.ts';

const REQUEST = { key: 'payments/jwt', algorithm: 'ES256', message: 'a message' } as const;

const release = new OldRelease('d82c93cce');
const oldCli = cliOf(release);

const eventually = <T>(check: () => Promise<T>) => vi.waitFor(check, PATIENTLY);

async function sign(at: ClusterBroker) {
  await using client = await at.workload('payments', { deadlineMs: 28_000, maxAttempts: 1 });
  return await client.sign(REQUEST);
}

describe.runIf(release.isAvailable)(
  'a member that loses a key beside release 0.7.0',
  { timeout: 300_000 },
  () => {
    const opened = new AsyncDisposableStack();
    let module: HidingCryptoki;
    /** It leads. */
    let older: ClusterBroker;
    let newer: ClusterBroker;

    beforeAll(async () => {
      opened.defer(() => release.remove());
      await release.build();
      module = opened.use(new HidingCryptoki());
      const cluster = await startCluster({
        brokers: 2,
        programs: ['older', 'newer'].map((name) => install(name, release.program, release)),
        configure(yaml, member) {
          if (member === 0) return;
          for (const token of [0, 1]) {
            yaml.setIn(['tokens', token, 'module'], module.module);
            yaml.setIn(['tokens', token, 'environment', 'HIDDEN_LABELS'], module.environment.HIDDEN_LABELS);
          }
        },
      });
      [older, newer] = opened.use(cluster).brokers;
      install('newer', MAIN, release);
      expect(await succeeds(newer, 'upgrade --reason next')).toContain(MAIN);
      await sign(newer);
      module.hide(REQUEST.key);
    }, 600_000);
    afterAll(() => opened.disposeAsync(), 300_000);

    it('sends its callers to the older member', async () => {
      expect(await refusal(sign(newer))).toMatchObject({
        reason: 'TOKEN_UNREACHABLE',
        performed: 'no',
        metadata: { cause: 'key-served-elsewhere' },
      });
      const target = [newer, older].map((member) => readProfile(member, 'payments').target).join();
      await using client = await newer.workload('payments', { deadlineMs: 28_000, target });
      expect((await client.sign(REQUEST)).log.origin).toBe(older.origin);
    });

    it('has heartbeats that the older member accepts', async () => {
      const since = performance.now();
      // Waits for a heartbeat that was sent well after the loss.
      await eventually(async () => {
        const elapsedMs = performance.now() - since;
        const { brokers } = JSON.parse(await succeeds(older, 'status --all --json', oldCli));
        const peer = brokers.find(({ origin }) => origin === newer.origin);
        expect(peer.state).toBe('serving');
        expect(Number(peer.silentMs ?? 0) + 2000).toBeLessThan(elapsedMs);
      });
      expect((await sign(older)).log.origin).toBe(older.origin);
    });

    it('answers KEY_UNUSABLE while the older member is stopped', async () => {
      await older.stop();
      await eventually(async () =>
        expect(await refusal(sign(newer))).toMatchObject({ reason: 'KEY_UNUSABLE' }),
      );
      await older.start();
      await eventually(async () => expect((await refusal(sign(newer))).reason).toBe('TOKEN_UNREACHABLE'));
    });

    it('serves the key when it returns, and rolls back live', async () => {
      module.showAll();
      await vi.waitFor(() => sign(newer), { ...PATIENTLY, timeout: 240_000 });
      expect(await succeeds(newer, BACK)).toContain(release.program);
      await sign(newer);
    });

    it('has logs that both releases verify', async () => {
      for (const member of [older, newer]) {
        for (const cli of [oldCli, newCli])
          expect(await succeeds(member, 'audit verify', cli)).toMatch(/result: +valid/);
      }
    });
  },
);
