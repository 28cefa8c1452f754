// @module-tag slow

/** Old policy texts leave the shared state, and stay available. */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { hashOf } from '../../../../test/fakes/approvals/governance-fixture.ts';
import {
  OPERATOR,
  type PolicyBroker,
  PolicyCluster,
  signing,
} from '../../../../test/fakes/cluster/policy-cluster.ts';
import { warningsOf } from '../../../common/alarms/alarm.ts';
import { Replica } from '../../../state/cluster/replica.ts';
import { StateStore } from '../../../state/sqlite/database.ts';
import { asPort, portOf } from '../../../state/sqlite/port.ts';
import { ActivationRows } from '../../../state/tables/activation-rows.ts';
import { PolicyCursorRows } from '../../../state/tables/policy-cursor-rows.ts';
import { ActivationChain } from './chain.ts';
import { compressPolicy } from './policy-compression.ts';

const [ONE, TWO, THREE] = [signing(['k']), signing(['l']), signing(['m'])];
const GOVERNED = signing(['k'], true);

const rowsOf = ({ member }: PolicyBroker) => new ActivationRows(member.store);
const sharedBy = (broker: PolicyBroker) => rowsOf(broker).activatedTexts().toSorted();
const hashesOf = (...texts: string[]) => texts.map(hashOf).toSorted();
const sharesOnly = (broker: PolicyBroker, ...texts: string[]) =>
  broker.until(() => sharedBy(broker).join() === hashesOf(...texts).join());

/** Resolves once `at` has heard that `origin` has passed the last change, and has had a poll to act on it. */
async function hearsPassed(at: PolicyBroker, origin: string): Promise<void> {
  const { cluster } = at.member;
  const report = () => cluster.peers().find((peer) => peer.origin === origin)?.reports['policyTexts'];
  await at.until(() => (report() as { passed: number } | undefined)?.passed === rowsOf(at).number());
  for (let polls = 0; polls < 3; polls++) await cluster.catchUp();
}

/** Restarts the broker without its disk and its log. */
async function replaceHost(all: PolicyCluster, broker: PolicyBroker): Promise<void> {
  await broker.stop();
  rmSync(join(all.directory, broker.origin, 'policies'), { recursive: true });
  broker.log.entries.length = 0;
  await broker.start({ store: new StateStore(':memory:') });
}

/** Restarts the leader, which then publishes a snapshot. */
async function publishSnapshot(all: PolicyCluster, leader: PolicyBroker): Promise<void> {
  const { version } = all.members.database.head;
  await leader.stop();
  await leader.start();
  await leader.until(() => all.members.database.content.base.version >= version);
}

describe('an old policy text', () => {
  it('is dropped only once a stopped member has verified and stored it, and can be activated again', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b, c] = all.brokers;
    await all.start();
    await hearsPassed(a, 'c');
    await c.stop();
    for (const text of [TWO, THREE]) await all.append(text);
    await hearsPassed(a, 'b');
    expect(sharedBy(a)).toEqual(hashesOf(ONE, TWO, THREE));

    await c.start();
    await sharesOnly(c, THREE);
    for (const { history } of all.brokers) {
      expect([...(await history.list())].toSorted()).toEqual(hashesOf(ONE, TWO, THREE));
    }
    expect(rowsOf(c).from(1)).toHaveLength(3);
    await c.policy.activate(hashOf(TWO), OPERATOR, 'back', 'at-once');
    await b.until(() => b.hash === hashOf(TWO));
  });

  it('stays during a stage, as do the staged text and a proposal, and the stage rolls back', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b] = all.brokers;
    await all.start();
    const proposal = signing(['n']);
    await portOf(ActivationRows, a.member.store).propose(await compressPolicy(Buffer.from(proposal)));
    await all.append(TWO);
    await a.until(() => a.hash === hashOf(TWO));
    await a.activate(THREE, { steps: [1], holdMs: 600_000, minRequests: 1, expectsDenials: false });
    await a.until(() => a.hash === hashOf(THREE));
    for (const origin of ['b', 'c']) await hearsPassed(a, origin);
    await sharesOnly(a, TWO, THREE);
    await a.policy.abort(OPERATOR, 'called off');
    expect(a.hash).toBe(hashOf(TWO));
    await sharesOnly(b, TWO);
    for (const text of [THREE, proposal]) expect(String(await b.policy.read(hashOf(text)))).toBe(text);
  });

  it('reaches a later member from a peer, and is dropped again', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b, c] = all.brokers;
    await all.start();
    for (const text of [TWO, THREE]) await all.append(text);
    await sharesOnly(a, THREE);
    await replaceHost(all, c);
    expect(String(await c.policy.read(hashOf(TWO)))).toBe(TWO);
    await sharesOnly(a, THREE);
    await c.policy.activate(hashOf(ONE), OPERATOR, 'back', 'at-once');
    await b.until(() => b.hash === hashOf(ONE));
    expect(await c.policy.read(hashOf(signing(['never'])))).toBeUndefined();
  });

  it('that no running broker has is refused with the way forward, which works', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, b, c] = all.brokers;
    await all.start();
    await all.append(TWO);
    await sharesOnly(a, TWO);
    for (const one of [b, c]) await replaceHost(all, one);
    await a.stop();
    await expect(c.policy.activate(hashOf(ONE), OPERATOR, 'back', 'at-once')).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringMatching(/no running broker could supply its text.*policy propose/),
    });
    await c.policy.propose(Buffer.from(ONE), OPERATOR, 'back', true);
    await b.policy.activate(hashOf(ONE), OPERATOR, 'back', 'at-once');
    expect(b.hash).toBe(hashOf(ONE));
  });

  it.each(['the journal', 'a snapshot'])(
    'is verified by a member that returns from an older copy of its disk, through %s',
    async (way) => {
      await using all = new PolicyCluster(ONE);
      const [a, b, c] = all.brokers;
      await all.start();
      const copy = join(all.directory, 'copy.db');
      await c.member.store.copyTo(copy);
      const { length } = c.log.entries;
      for (const text of [TWO, THREE]) await all.append(text);
      await sharesOnly(a, THREE);
      if (way === 'a snapshot') await publishSnapshot(all, a);
      await c.stop();
      c.log.entries.length = length;
      rmSync(join(all.directory, 'c', 'policies'), { recursive: true });
      if (way === 'the journal') for (const one of [b, a]) await one.stop();
      await c.start({ store: new StateStore(copy) });
      expect([c.hash, warningsOf(c.policy.alarms())]).toEqual([hashOf(THREE), []]);
    },
  );

  it('returns with an older backup of the database, and leaves again', async () => {
    await using all = new PolicyCluster(ONE);
    const [a, , c] = all.brokers;
    await all.start();
    const backup = all.members.database.backup();
    await all.append(TWO);
    await sharesOnly(c, TWO);
    const { head } = all.members.database;
    all.members.database.restore(backup);
    const isWritable = () => a.member.cluster.writeBlockedReason === undefined;
    await a.until(() => all.members.database.head.version >= head.version && isWritable());
    await replaceHost(all, c);
    expect([c.hash, sharedBy(c)]).toEqual([hashOf(TWO), hashesOf(TWO)]);
    expect(String(await c.policy.read(hashOf(ONE)))).toBe(ONE);
  });

  it('cannot be taken from a broker that has to verify it, by a member that lies', async () => {
    await using all = new PolicyCluster(GOVERNED);
    const [a] = all.brokers;
    await all.start([a]);
    const rogue = portOf(ActivationRows, (await all.members.start('c')).store);
    const [first] = await rogue.from(1);
    await rogue.change({ number: 2, inForce: { ...first!.inForce, hash: hashOf(TWO) } });
    await rogue.dropTexts([hashOf(GOVERNED)], 2);
    await a.until(() => sharedBy(a).length === 0);
    // As the review of a membership change does, this reads nothing but the state.
    const { store } = a.member;
    const chain = await ActivationChain.open(asPort(rowsOf(a)), new PolicyCursorRows(store), undefined);
    expect((await chain.read()).rejectionReason).toContain('has no approval');

    await a.stop();
    new Replica(store).leave();
    new PolicyCursorRows(store).forgetCluster();
    expect(rowsOf(a).text(hashOf(GOVERNED))).toBeUndefined();
    expect(String(await a.history.read(hashOf(GOVERNED)))).toBe(GOVERNED);
  });

  it('is not dropped if it was activated again, or is a proposal, by the time that the record applies', () => {
    const store = new StateStore(':memory:');
    store.switchOver();
    const rows = new ActivationRows(store);
    const told = { before: '', by: '', why: '', origin: 'a', differences: [], furtherDifferences: 0 };
    for (const [i, hash] of ['again', 'old', 'passed', 'again'].entries()) {
      const inForce = { ...told, id: `${i}`, hash, way: 'at-once' } as const;
      rows.change({ number: i + 1, inForce }, { hash, packed: Buffer.from(hash) });
    }
    rows.propose({ hash: 'proposal', packed: Buffer.from('proposal') });
    const hashes = ['again', 'old', 'passed', 'proposal'];
    const left = () => hashes.filter((hash) => rows.text(hash) !== undefined);
    rows.dropTexts(hashes, 3);
    expect(left()).toEqual(['again', 'passed', 'proposal']);
    rows.dropTexts(hashes, 99);
    expect(left()).toEqual(['again', 'proposal']);
  });
});
