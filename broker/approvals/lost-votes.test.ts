import { afterEach, beforeEach, expect, it } from 'vitest';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  Person,
} from '../../test/fakes/approvals/approval-fixture.ts';
import { createPageApprovals } from '../api/approver-pages/server/page-approvals.ts';

let fixture: ApprovalFixture;
let alice: Person;
const renewed = new Person('alice');
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
  [alice] = fixture.people;
});
afterEach(() => fixture.close());

async function enrol(...holders: readonly Person[]): Promise<void> {
  fixture.approvers.set('alice', { ...alice.approver, keys: holders.map(({ key }) => key) });
  fixture.reload();
  fixture.now += 1000;
  await fixture.service.tick();
}
const vote = async (id: string, by: Person) =>
  fixture.service.approve(id, by.id, await by.sign(await fixture.document(id)), by.voter);
const losses = () => fixture.log.entries.filter(({ operation }) => operation === 'Approvals.LoseVote');
const told = (id: string) =>
  expect.poll(() => fixture.notices.flatMap(({ approval, kind }) => (approval === id ? kind : [])));

it("when an approver's key is replaced, reports their invalidated vote once, keeps other votes and accepts a new vote", async () => {
  const [id, half, other] = [
    await fixture.ask(),
    await fixture.ask(approvalRequirement('b')),
    await fixture.ask(approvalRequirement('c')),
  ];
  await fixture.approve(id, 0, 1);
  await fixture.approve(half, 0);
  await fixture.approve(other, 1);
  const cursor = await fixture.service.cursor();
  await enrol(alice, renewed);
  expect([(await fixture.seen(id)).state, await fixture.service.cursor()]).toEqual(['approved', cursor]);

  await enrol(renewed);
  const { views } = await fixture.service.changes('bob', cursor, AbortSignal.abort());
  const lost = 'signs with a key that is not enrolled';
  expect(views).toMatchObject([
    {
      id,
      state: 'open',
      approvals: 1,
      votes: [
        { counts: false, lost },
        { counts: true, lost: '' },
      ],
    },
    { id: half, approvals: 0 },
  ]);
  expect((await failureOf(fixture.service.take(approvalRequirement()))).message).toContain(
    '1 more no longer counts',
  );
  const desk = () =>
    createPageApprovals({
      service: fixture.service,
      policy: () => fixture.policy,
      isFrozen: () => false,
    });
  const page = () => desk().get({ ...alice.voter, peer: '' }, id);
  expect(await page()).toMatchObject({
    vote: 'none',
    votes: expect.arrayContaining([{ approver: 'alice', lost }]),
  });
  await told(half).toEqual(['opened', 'vote-lost']);
  await fixture.restart();
  await fixture.service.tick();
  expect(losses()).toMatchObject([
    {
      policy: fixture.policy.hash,
      detail: {
        approval: id,
        approver: 'alice',
        vote: views[0]!.votes[0]!.leafIndex,
        approvals: 1,
        needed: 2,
      },
    },
    { detail: { approval: half, approvals: 0 } },
  ]);

  expect((await failureOf(vote(id, alice))).reason).toBe('POLICY_DENIED');
  await vote(id, renewed);
  await fixture.service.tick();
  await told(id).toEqual(['opened', 'approved', 'vote-lost', 'approved']);
  expect((await page())?.votes.filter(({ lost }) => lost !== '')).toEqual([]);
  expect((await fixture.service.take(approvalRequirement())).id).toBe(id);
});

it('counts an approver once if they vote with both their old and new keys, and keeps the vote after the old key is removed', async () => {
  const id = await fixture.ask();
  await fixture.approve(id, 0, 1);
  await enrol(alice, renewed);
  expect((await vote(id, renewed)).approvals).toBe(2);
  for (const by of [alice, renewed]) expect((await failureOf(vote(id, by))).message).toContain('already');
  fixture.frozen.add('bob');
  expect(await fixture.ask()).toBe(id);
  expect((await fixture.seen(id)).votes.map(({ lost }) => lost)).toEqual(['', 'is frozen', '']);
  fixture.frozen.clear();
  await enrol(renewed);
  expect(losses()).toEqual([]);
  const { votes } = await fixture.seen(id);
  expect((await fixture.service.take(approvalRequirement())).votes).toEqual(
    votes.slice(1).map(({ leafIndex }) => leafIndex),
  );
});

it("a vote counts again when the approver's removed key is restored, and each loss of the vote is reported despite a failed write", async () => {
  const id = await fixture.ask();
  await fixture.approve(id, 0, 1);
  await told(id).toHaveLength(2);
  fixture.db.sql('PRAGMA query_only = 1').run();
  await enrol(renewed);
  expect(losses()).toEqual([]);
  fixture.db.sql('PRAGMA query_only = 0').run();
  await fixture.service.tick();
  await enrol(alice);
  await enrol(renewed);
  await told(id).toEqual(['opened', 'approved', 'vote-lost', 'approved', 'vote-lost']);
  expect(losses()).toHaveLength(2);
});
