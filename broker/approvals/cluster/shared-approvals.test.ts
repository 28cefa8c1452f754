// @module-tag heavy

/** Approvals in a cluster: requests and votes at any broker, leader tasks, restarts and differing policies. */

import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import {
  type ApprovalCluster,
  type ApprovingBroker,
  startApprovalCluster,
} from '../../../test/fakes/approvals/approval-cluster.ts';
import {
  approvalRequirement,
  failureOf,
  Person,
  QUORUM,
  SETTLE,
} from '../../../test/fakes/approvals/approval-fixture.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { ApprovalRows } from '../../state/tables/approval-rows.ts';

let all: ApprovalCluster;
let a: ApprovingBroker;
let b: ApprovingBroker;
let c: ApprovingBroker;

beforeEach(async () => {
  all = await startApprovalCluster();
  [a, b, c] = all.brokers;
});
afterEach(() => all[Symbol.asyncDispose]());

const ASKED = approvalRequirement();
const NEVER = new AbortController().signal;

/** Ticks every broker, waits for the outbox to drain and returns the notification kinds that each has sent. */
async function told(): Promise<readonly (readonly string[])[]> {
  for (const broker of [c, b, a]) await broker.tick();
  await expect.poll(() => new ApprovalRows(a.member.store).notices(1), { timeout: 20_000 }).toEqual([]);
  return [a, b, c].map((broker) => broker.told.map(({ kind }) => kind).sort());
}

describe('requests and votes in a cluster', () => {
  test('a quorum of votes cast at two different brokers is reported to the clients that wait for the approval at any broker', async () => {
    const id = await a.ask(ASKED);
    await b.approve(id, 0);
    for (const broker of [a, b, c]) await broker.seen(id);
    const cursor = await b.service.cursor();
    const waiting = [a, b, c].map(({ service }) => service.approved(id, NEVER));
    // Use another broker's cursor, as behind a load balancer. A vote row causes no change until the vote is counted.
    const watching = [a, b].map(({ service }) => service.changes('carol', cursor, NEVER));
    await c.approve(id, 1);
    await Promise.all(waiting);
    for (const { views } of await Promise.all(watching))
      expect(views).toMatchObject([{ id, state: 'approved', approvals: 2 }]);
    // Each vote is entry 0 of its own broker's audit log.
    expect((await a.seen(id)).votes).toMatchObject([
      { approver: 'alice', origin: 'b', leafIndex: 0, counts: true },
      { approver: 'bob', origin: 'c', leafIndex: 0, counts: true },
    ]);
  });

  test('a rejection wakes a waiter at another broker with the reason', async () => {
    const id = await a.ask(ASKED);
    const waiting = failureOf(a.service.approved(id, NEVER));
    await b.reject(id);
    expect((await waiting).message).toBe('the approval is rejected: not ours');
  });

  test('concurrent identical requests and votes yield one approval and no duplicate notifications', async () => {
    const ids = await Promise.all([a, b, c].map((broker) => broker.ask(ASKED)));
    expect(new Set(ids).size).toBe(1);
    expect((await c.service.history('alice', 100)).views).toHaveLength(1);
    await Promise.all([a, b, c].map((broker, who) => broker.approve(ids[0]!, who)));
    expect(await told()).toEqual([['approved', 'opened'], [], []]);
    for (const broker of [a, b, c]) {
      await broker.tick();
      expect(broker.service.backlog()).toMatchObject({ pending: 0, approved: 1 });
    }
  });

  test('counts an approver who votes at two brokers once, and ignores a forged vote row', async () => {
    const id = await a.ask(ASKED);
    await Promise.allSettled([b, c].map((broker) => broker.approve(id, 0)));
    const [alice, bob] = all.fixture.people;
    const signature = JSON.stringify(await alice.sign((await a.seen(id)).document));
    const rows = portOf(ApprovalRows, c.member.store);
    const number = await rows.addVote(
      { approval: id, approver: 'bob', key: JSON.stringify(bob.key), signature },
      [],
    );
    await rows.countVote({ approval: id, number: Number(number), leaf: 5 }, true);
    for (const { service } of [a, b, c])
      expect((await failureOf(service.take(ASKED))).message).toContain('1 of 2 approvals received');
  });

  test('limits a requester’s open requests across the cluster', async () => {
    for (let i = 0; i < 20; i++) await all.brokers[i % 3]!.ask(approvalRequirement(`pay ${i}`));
    expect((await failureOf(c.service.take(approvalRequirement('one more')))).reason).toBe('RATE_LIMITED');
  });
});

describe('the leader', () => {
  test('notifies once that an approval request will expire and once that it has, and writes no journal records while idle', async () => {
    const id = await b.ask(ASKED);
    await told();
    const { head } = all.memory.database;
    await told();
    expect(all.memory.database.head).toEqual(head);
    all.fixture.now += 0.9 * QUORUM.withinMs;
    expect(await told()).toEqual([['opened', 'reminder'], [], []]);
    all.fixture.now += 0.1 * QUORUM.withinMs;
    expect(await told()).toEqual([['expired', 'opened', 'reminder'], [], []]);
    expect(await c.seen(id)).toMatchObject({ state: 'expired', reason: 'its time is over' });
  });

  test('fails over to the next broker without repeating notifications', async () => {
    await c.ask(ASKED);
    all.fixture.now += 0.9 * QUORUM.withinMs;
    await told();
    await a.service.close();
    await all.memory.stop(a.member);
    await b.tick();
    all.fixture.now += 0.1 * QUORUM.withinMs;
    await b.tick();
    await expect.poll(() => b.told.map(({ kind }) => kind), { timeout: 20_000 }).toEqual(['expired']);
  });

  test("reports once, even after a restart, that a vote no longer counts because the approver's key was removed", async () => {
    const { fixture } = all;
    const id = await a.ask(ASKED);
    await b.approve(id, 0);
    await c.approve(id, 1);
    fixture.approvers = new Map([...fixture.approvers, ['bob', new Person('bob').approver]]);
    fixture.reload();
    await told();
    await a.start();
    expect(await told()).toEqual([['approved', 'opened', 'vote-lost'], [], []]);
    const losses = [a, b, c].flatMap(({ log }) =>
      log.entries.filter(({ operation }) => operation === 'Approvals.LoseVote'),
    );
    expect(losses).toMatchObject([{ detail: { approver: 'bob', origin: 'c', vote: 0, approvals: 1 } }]);
    expect((await b.seen(id)).state).toBe('open');
  });

  test('deletes an approval request that closed 31 days ago, and new requests still reach the other brokers', async () => {
    const ids = [await b.ask(approvalRequirement('pay 1')), await b.ask(approvalRequirement('pay 2'))];
    for (const id of ids) await c.service.withdraw(id, { spiffeId: SETTLE });
    all.fixture.now += 31 * 86_400_000;
    await a.start();
    await a.tick();
    expect((await c.service.history('alice', 100)).views.map(({ id }) => id)).toEqual([ids[1]]);
    expect((await c.approve(await b.ask(ASKED), 0)).approvals).toBe(1);
  });
});

describe('broker startup', () => {
  test('does not discard requests opened at another broker or votes that another broker is still recording', async () => {
    const id = await a.ask(ASKED);
    await b.approve(id, 0);
    const { reached, release } = b.log.hold();
    const voting = b.approve(id, 1);
    await reached;
    for (const broker of [a, c]) {
      await broker.member.cluster.catchUp();
      await broker.start();
      await broker.tick();
    }
    release();
    await voting;
    expect(await c.service.take(ASKED)).toMatchObject({ id, use: 1 });
  });

  test('expires an approval cluster-wide if the audit log records a use of it that the state database lacks', async () => {
    const ids = [await a.ask(ASKED), await a.ask(approvalRequirement('pay 2'))];
    for (const id of ids) for (const who of [0, 1]) await b.approve(id, who);
    await c.service.close();
    all.fixture.log = c.log;
    await all.fixture.record({ id: ids[0], use: 1 });
    await c.start();
    expect(await c.ask(ASKED)).not.toBe(ids[0]);
    expect(await b.seen(ids[0]!)).toMatchObject({ state: 'expired', reason: 'the state was put back' });
    expect((await b.seen(ids[1]!)).state).toBe('approved');
  });
});

describe('brokers with different policies', () => {
  const next = () => ({ ...all.fixture.policy, authorityOf: () => 'as it will be' });

  test('a lagging broker neither invalidates nor uses a request opened under the newer policy', async () => {
    b.policy = next();
    const id = await b.ask(ASKED);
    await a.approve(id, 0);
    await c.approve(id, 1);
    await told();
    expect(await a.ask(ASKED)).not.toBe(id);
    c.policy = next();
    expect((await c.service.take(ASKED)).id).toBe(id);
  });

  test('an approval invalidated at one broker stays invalid at all, even with a use in flight', async () => {
    const ids = [await a.ask(ASKED), await a.ask(approvalRequirement('pay 2'))];
    for (const id of ids) for (const who of [0, 1]) await b.approve(id, who);
    const out = await b.service.take(ASKED);
    b.policy = next();
    await b.tick();
    expect(out.rejectionReason()?.message).toContain('has changed');
    await out.release();
    b.policy = undefined;
    for (const id of ids)
      expect(await c.seen(id)).toMatchObject({ state: 'expired', reason: 'the rule or the key has changed' });
  });
});
