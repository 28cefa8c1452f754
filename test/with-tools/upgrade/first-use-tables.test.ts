// @module-tag slow

/** Rollbacks, snapshots and restores with release 0.6.0, around the use of a first-use table. The tests run in order. */

import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { AcceptedReadRows } from '../../../broker/state/tables/accepted-read-rows.ts';
import { type ClusterBroker, type RunningCluster, startCluster } from '../../fakes/cluster/cluster.ts';
import {
  MAIN,
  type RunningInstance,
  runLastmile,
  serveInstance,
  startInstance,
} from '../../fakes/instance/instance.ts';
import { type At, operator, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { BACK, install, NEWER, PATIENTLY, refuses, release, succeeds, upgrade } from './previous-release.ts';

const KEY = 'payments/data';
const DESTROY = `keys destroy ${KEY}@1 --abandon 1 --accept-reads --reason old`;
const RESUME = `keys resume ${KEY}@1`;

function shows(at: At, state: string): Promise<void> {
  return vi.waitFor(async () => expect(await succeeds(at, `keys show ${KEY}`)).toContain(state), PATIENTLY);
}

/** Replaces version 1, and then reads it. */
async function readReplacedVersion(at: At): Promise<void> {
  await using client = await workload(at, 'payments', { deadlineMs: 60_000 });
  await using admin = await operator(at);
  const { ciphertext } = await client.encrypt({ key: KEY, plaintext: Buffer.from('a record') });
  await admin.admin('RotateKey', {
    key: KEY,
    reason: 'test',
    overlapSeconds: 0,
    keepSeconds: 0,
    noWait: true,
  });
  await shows(at, 'deactivated');
  await client.decrypt({ key: KEY, ciphertext });
}

/** Reads the state of a stopped broker. */
function acceptedVersions({ directory }: At): unknown {
  const store = new StateStore(join(directory, 'state/state.db'), 'as it is');
  try {
    return new AcceptedReadRows(store).versions();
  } finally {
    store.close();
  }
}

describe.runIf(release.isAvailable)('beside release 0.6.0', { timeout: 300_000 }, () => {
  beforeAll(() => release.build(), 300_000);
  afterAll(() => release.remove());

  describe('a standalone broker', () => {
    let broker: RunningInstance;
    const backup = (name: string) => join(broker.directory, '..', name);

    async function serve(program: string): Promise<void> {
      const { directory } = broker;
      broker = await serveInstance({ parent: join(directory, '..'), directory, program });
    }

    async function restore(name: string, program: string, ...more: string[]): Promise<void> {
      const { directory } = broker;
      const lost = more.includes('--keep-log') ? ['state'] : ['state', 'audit'];
      for (const part of lost) rmSync(join(directory, part), { recursive: true, force: true });
      const args = ['restore', backup(name), '--instance', directory, '--reason', 'lost', '--json', ...more];
      const origin = /"origin": ?"([^"]+)"/.exec(await runLastmile(args, program))?.[1];
      await editYaml(broker, (yaml) => yaml.setIn(['audit', 'origin'], origin));
    }

    beforeAll(async () => {
      broker = await startInstance({ program: install('alone', release.program), fixedPorts: true });
      await readReplacedVersion(broker);
      await upgrade(broker, 'alone');
    }, 300_000);
    afterAll(() => broker?.stop());

    it('refuses both kinds of rollback while the table has rows, and rolls back after the printed step', async () => {
      await succeeds(broker, DESTROY);
      await succeeds(broker, `backup create ${backup('during')}`);
      expect(await refuses(broker, BACK)).toContain(RESUME);
      install('alone', release.program);
      expect(await refuses(broker, 'upgrade --reason slower')).toContain(NEWER);

      await succeeds(broker, `${RESUME} --reason back`);
      await succeeds(broker, `backup create ${backup('after')}`);
      expect(await succeeds(broker, BACK)).toContain(release.program);
      await broker.end();
    });

    it('restores the rows with --keep-log, and drops them because the log has the cancellation', async () => {
      await restore('during', MAIN, '--keep-log');
      expect(acceptedVersions(broker)).toEqual([{ key: KEY, version: 1 }]);
      await expect(serve(release.program)).rejects.toThrow(NEWER);
      await serve(MAIN);
      await broker.end();
      expect(acceptedVersions(broker)).toEqual([]);
    });

    it('needs this release to restore a backup with the table, which leaves a state that 0.6.0 serves', async () => {
      await expect(restore('during', release.program)).rejects.toThrow('0.6.0 does not support');
      expect(existsSync(join(broker.directory, 'state/state.db'))).toBe(false);
      await restore('during', MAIN);
      await serve(release.program);
      expect(await succeeds(broker, `keys show ${KEY}`)).toContain('destroy-scheduled');
      await broker.end();
    });

    it('lets 0.6.0 restore a backup from after the table was dropped', async () => {
      await restore('after', release.program);
      await serve(release.program);
      expect(await succeeds(broker, `keys show ${KEY}`)).toContain('deactivated');
    });
  });

  describe('a cluster', () => {
    let cluster: RunningCluster;
    let one: ClusterBroker;
    let two: ClusterBroker;
    let three: ClusterBroker;

    // The second member runs this build, and joins from a snapshot of 0.6.0.
    beforeAll(async () => {
      cluster = await startCluster({ brokers: 2, programs: [install('one', release.program), MAIN] });
      [one, two] = cluster.brokers;
      await readReplacedVersion(two);
    }, 300_000);
    afterAll(() => cluster?.[Symbol.asyncDispose]());

    it('rolls a member back before the first use, and refuses that use while it runs 0.6.0', async () => {
      await upgrade(one, 'one');
      expect(await succeeds(one, BACK)).toContain(release.program);
      expect(await refuses(two, `${DESTROY} --despite-gaps`)).toContain(`upgrade and start ${one.origin}`);
      await shows(one, 'deactivated');
    });

    it('refuses a rollback and a 0.6.0 joiner while the table has rows', async () => {
      await upgrade(one, 'one');
      await vi.waitFor(() => succeeds(one, DESTROY), PATIENTLY);
      expect(await refuses(one, BACK)).toContain(RESUME);

      const { broker, publicKey } = await cluster.newHost();
      three = broker;
      const added = await succeeds(
        one,
        `cluster add --origin ${three.origin} --public-key ${publicKey} --reason more`,
      );
      await editYaml(three, (yaml) => {
        yaml.addIn(['cluster', 'members'], { origin: three.origin, public_key: publicKey });
        yaml.setIn(['cluster', 'added_at'], Number(/added_at: (\d+)/.exec(added)?.[1]));
      });
      await expect(three.startWith(release.program)).rejects.toThrow(NEWER);
    });

    it('allows both again once the table is dropped', async () => {
      const { primary } = cluster.postgres;
      const [{ version }] = await primary.query('SELECT version FROM lastmile.snapshot');
      await succeeds(two, `${RESUME} --reason back`);
      await primary.until(`SELECT FROM lastmile.snapshot WHERE version > ${version}`);
      await three.startWith(release.program);
      expect(await succeeds(one, BACK)).toContain(release.program);
      await succeeds(three, 'freeze key payments/jwt --reason drill');
      for (const member of [one, two, three]) {
        await shows(member, 'deactivated');
        await expect.poll(() => succeeds(member, 'freezes'), PATIENTLY).toContain('payments/jwt');
      }
    });
  });
});
