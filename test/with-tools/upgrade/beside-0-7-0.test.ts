// @module-tag slow

/** Runs a cluster whose leader is release 0.7.0 and whose other member is this build. The tests run in order. */

import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { type ClusterBroker, startCluster } from '../../fakes/cluster/cluster.ts';
import { MAIN } from '../../fakes/commands/run-command.ts';
import { PAYMENTS, refusal } from '../../fakes/instance/instance-clients.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { interruptCreation, leftoverAlarms, useOnlyToken } from '../cluster/leftovers.ts';
import { OldRelease } from '../cluster/old-release.ts';
import { BACK, cliOf, install, newCli, PATIENTLY, succeeds } from './previous-release.ts';
import { allowRenewal, newHost } from './renewing-host.ts';

const KEY = 'payments/jwt';

const release = new OldRelease('d82c93cce');
const oldCli = cliOf(release);

const eventually = <T>(check: () => Promise<T>) => vi.waitFor(check, PATIENTLY);

async function sign(at: ClusterBroker) {
  await using client = await at.workload('payments', { deadlineMs: 60_000 });
  return await client.sign({ key: KEY, algorithm: 'ES256', message: 'a message' });
}

async function linesAt(at: ClusterBroker, cli = newCli) {
  return JSON.parse((await cli(at, 'status --certificates --json')).out).renewals;
}

describe.runIf(release.isAvailable)('a cluster with release 0.7.0', { timeout: 300_000 }, () => {
  const opened = new AsyncDisposableStack();
  let front: FaultyCryptoki;
  let older: ClusterBroker;
  let newer: ClusterBroker;
  let retried: { firstKey: string; expires: string };

  async function upgrade(member: ClusterBroker, name: string): Promise<void> {
    install(name, MAIN, release);
    expect(await succeeds(member, 'upgrade --reason next')).toContain(MAIN);
  }

  beforeAll(async () => {
    opened.defer(() => release.remove());
    await release.build();
    front = opened.adopt(new FaultyCryptoki(MODULE), (one) => one.remove());
    const cluster = await startCluster({
      brokers: 2,
      programs: ['older', 'newer'].map((name) => install(name, release.program, release)),
      standby: 'synchronous',
      async prepare(directory) {
        useOnlyToken(directory, front);
        await allowRenewal(directory, '1h');
      },
    });
    [older, newer] = opened.use(cluster).brokers;
    await succeeds(older, 'keys create lastmile/renewal-ca --purpose sign --algorithm ES256', oldCli);
    await upgrade(newer, 'newer');
  }, 600_000);
  afterAll(() => opened.disposeAsync(), 300_000);

  it('lists both releases with either CLI at either member', async () => {
    for (const member of [older, newer]) {
      for (const cli of [oldCli, newCli]) {
        await eventually(async () => {
          const { brokers } = JSON.parse(await succeeds(member, 'status --all --json', cli));
          expect(new Set(brokers.map(({ version }) => version))).toEqual(new Set(['0.7.0', '0.9.0']));
        });
      }
    }
  });

  it('applies a rotation and a freeze from either member at the other', async () => {
    // `useOnlyToken` has removed the token of the key's other replica.
    const { alarms } = JSON.parse(await succeeds(newer, 'status --json'));
    const [serial] = alarms.find(({ id }) => id === 'device-gone').about;
    await succeeds(newer, `keys take-off ${serial} --reason test`);
    for (const [version, here, there] of [
      [2, older, newer],
      [3, newer, older],
    ] as const) {
      await succeeds(here, `keys rotate ${KEY} --overlap 0 --reason test`);
      await eventually(async () => expect(await sign(there)).toMatchObject({ version }));
      await succeeds(here, `freeze workload ${PAYMENTS} --reason test`);
      await eventually(async () => expect((await refusal(sign(there))).reason).toBe('CREDENTIAL_FROZEN'));
      await succeeds(there, `unfreeze workload ${PAYMENTS} --reason test`);
      await eventually(() => sign(here));
    }
  });

  it('dates a line by a late retry, which the older member stores and ignores', async () => {
    const { firstKey, renew } = await newHost(older);
    const firstExpiry = await renew(older);
    await eventually(async () => expect(Date.now() + 3_600_000 - firstExpiry).toBeGreaterThan(10_000));
    const retryExpiry = await renew(newer);

    const [line] = await linesAt(newer);
    expect(Date.parse(line.expires)).toBeGreaterThanOrEqual(retryExpiry);
    retried = { firstKey, expires: line.expires };
    expect(line).toMatchObject(retried);
    const [olderLine, ...others] = await linesAt(older, oldCli);
    expect([olderLine.firstKey, others]).toEqual([firstKey, []]);
    expect(Date.parse(olderLine.expires)).toBeLessThan(retryExpiry);
    // The binding still admits the same key at both releases.
    await renew(older);
  });

  it('keeps the object of a failed key creation, which the older member could import', async () => {
    await interruptCreation(newer, front);
    await eventually(async () => expect(await leftoverAlarms(newer)).toEqual(['leftover-may-be-used']));
    await eventually(() => sign(older));
  });

  it('rolls the newer member back live, and dates the line by the retry once the leader is upgraded', async () => {
    expect(await succeeds(newer, BACK)).toContain(release.program);
    await sign(newer);
    await upgrade(older, 'older');
    expect(await linesAt(older)).toMatchObject([retried]);
  });

  it('deletes only a later leftover once both members are upgraded, and rolls back with its claim', async () => {
    await upgrade(newer, 'newer');
    await interruptCreation(older, front);
    await eventually(async () => {
      expect(await succeeds(older, 'audit query --operation remove-unfinished')).toContain('interrupted/mac');
    });
    expect(await leftoverAlarms(newer)).toContain('leftover-may-be-used');
    expect(await succeeds(older, BACK)).toContain(release.program);
    await succeeds(older, 'keys create interrupted/mac --purpose mac --algorithm HS256', oldCli);
  });

  it('has logs that both releases verify', async () => {
    for (const member of [older, newer]) {
      for (const cli of [oldCli, newCli]) {
        expect(await succeeds(member, 'audit verify', cli)).toMatch(/result: +valid/);
      }
    }
  });
});
