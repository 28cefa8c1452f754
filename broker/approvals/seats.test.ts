import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { startApprovalCluster } from '../../test/fakes/approvals/approval-cluster.ts';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  SETTLE,
} from '../../test/fakes/approvals/approval-fixture.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import { warningsOf } from '../common/alarms/alarm.ts';
import { quorumAlarms } from '../server/status/quorums.ts';
import { verifyApprovalUse } from './audit/logged-use.ts';
import { asApprovalRequest } from './request/approval-request.ts';
import { stillOpenFailure } from './request/still-open.ts';

const [ALICE, BOB, CAROL] = [0, 1, 2];
const SECURITY = { approvals: 1, groups: ['security'] };
const ENGINEERING = { approvals: 1, groups: ['engineering'] };
const ASKED = approvalRequirement(
  undefined,
  {},
  { groups: ['security', 'engineering'], all: [SECURITY, ENGINEERING] },
);
const { quorum } = ASKED.allowance;

let fixture: ApprovalFixture;

function setGroups(security: string[], engineering: string[], at = fixture): void {
  at.groups.set('security', new Set(security)).set('engineering', new Set(engineering));
}

const refusal = () => failureOf(fixture.service.take(ASKED));

beforeEach(async () => {
  fixture = await ApprovalFixture.start();
  setGroups(['alice', 'bob'], ['carol']);
});
afterEach(() => fixture.close());

it('two votes of one group leave the seat of the other open, also after a restart', async () => {
  const { metadata } = await refusal();
  expect(metadata.open_seats).toBe('security:1,engineering:1');
  await fixture.approve(metadata.approval, ALICE, BOB);
  await fixture.restart();
  expect(await refusal()).toMatchObject({
    message: expect.stringContaining('1 of 2 approvals received; still needs 1 approval of engineering;'),
    metadata: { approval: metadata.approval, open_seats: 'engineering:1' },
  });
  expect(await fixture.seen(metadata.approval)).toMatchObject({
    state: 'open',
    approvals: 1,
    openSeats: [ENGINEERING],
  });
  await fixture.approve(metadata.approval, CAROL);
  expect((await fixture.service.take(ASKED)).record).toMatchObject({ votes: [1, 3], seats: [1, 0] });
});

it('a member of both groups fills one seat, and leaves it open which', async () => {
  setGroups(['alice', 'bob'], ['bob', 'carol']);
  const id = await fixture.ask(ASKED);
  await fixture.approve(id, BOB);
  expect((await refusal()).metadata.open_seats).toBe('security|engineering:1');
  await fixture.approve(id, ALICE);
  expect((await fixture.service.take(ASKED)).record).toMatchObject({ votes: [1, 2], seats: [0, 1] });
});

it('a vote without a seat cannot be repeated, and replaces a vote that stops counting', async () => {
  const id = await fixture.ask(ASKED);
  await fixture.approve(id, ALICE, BOB);
  expect((await failureOf(fixture.approve(id, BOB))).message).toContain('already approved');
  await fixture.approve(id, CAROL);
  fixture.frozen.add('carol');
  expect((await refusal()).metadata.open_seats).toBe('engineering:1');
  fixture.frozen.clear();
  fixture.approvers.delete('alice');
  expect((await fixture.seen(id)).state).toBe('approved');
  expect((await fixture.service.take(ASKED)).record.seats).toEqual([1, 0]);
});

it('a notification and a wait that times out name the open seats', async () => {
  const id = await fixture.ask(ASKED);
  await expect
    .poll(() => fixture.notices, { timeout: 60_000 })
    .toMatchObject([{ openSeats: 'security:1,engineering:1' }]);
  await fixture.approve(id, CAROL);
  const timedOut = await failureOf(fixture.service.approved(id, AbortSignal.abort()));
  expect(stillOpenFailure(id, timedOut, false)).toMatchObject({
    message: 'not yet approved; still needs 1 approval of security',
    metadata: { state: 'open', open_seats: 'security:1' },
  });
});

it('brokers of a cluster seat the votes that each of them took', async () => {
  await using cluster = await startApprovalCluster();
  const [a, b, c] = cluster.brokers;
  setGroups(['alice', 'bob'], ['carol'], cluster.fixture);
  const id = await a.ask(ASKED);
  await a.approve(id, ALICE);
  expect((await b.approve(id, BOB)).state).toBe('open');
  expect((await c.approve(id, CAROL)).state).toBe('approved');
  expect((await b.service.take(ASKED)).record.seats).toEqual([1, 0]);
});

it("the status warns when one part's approvers are frozen", () => {
  const policy = { ...fixture.policy, quorums: [{ rule: 'teams', quorum }] };
  expect(warningsOf(quorumAlarms(policy, ({ id }) => id === 'alice'))).toEqual([]);
  expect(warningsOf(quorumAlarms(policy, ({ id }) => id === 'carol')).join()).toContain('teams (1 of 2)');
});

it('only a document under `all` has that member, and its entry has no threshold', async () => {
  const { act } = await fixture.seen(await fixture.ask(ASKED));
  expect(act.all).toEqual([ENGINEERING, SECURITY]);
  expect(fixture.log.entries[0].detail).not.toHaveProperty('approvals');
  expect((await fixture.seen(await fixture.ask())).act).not.toHaveProperty('all');
  for (const all of [
    [],
    [{ ...SECURITY, approvals: 0 }],
    [{ ...SECURITY, groups: [] }],
    [{ ...SECURITY, more: 1 }],
  ]) {
    expect(() => asApprovalRequest({ ...act, all })).toThrow('not a version 1');
  }
});

it("a frozen requester's request is not shown as approved until the freeze is lifted", async () => {
  const id = await fixture.ask();
  await fixture.approve(id, ALICE, BOB);
  fixture.frozen.add(SETTLE);
  expect(await fixture.service.list('alice')).toMatchObject([
    { state: 'open', blocked: 'the requester is frozen' },
  ]);
  fixture.frozen.clear();
  expect(await fixture.seen(id)).toMatchObject({ state: 'approved', blocked: '' });
});

describe('offline verification', () => {
  const proven = (leafIndex: number) => ({
    leafIndex,
    entry: {
      ...JSON.parse(canonicalize(fixture.log.entries[leafIndex])),
      time: new Date(fixture.now).toISOString(),
    },
  });

  /** Returns a function that verifies a use with some members of its record replaced. */
  async function used() {
    await fixture.approve(await fixture.ask(ASKED), ALICE, CAROL);
    const { record } = await fixture.service.take(ASKED);
    await fixture.record(record);
    return async (change: object, policy = { policy: fixture.policy, quorumOf: () => quorum }) => {
      const use = proven(3);
      Object.assign(use.entry, { key: ASKED.key, algorithm: ASKED.algorithm, policy: fixture.policy.hash });
      Object.assign(use.entry.inputs.approval, change);
      const votes = [proven(1), proven(2)];
      const evidence = {
        use,
        origin: fixture.log.origin,
        opened: proven(0),
        votes,
        policy: policy ?? undefined,
      };
      return (await verifyApprovalUse(evidence)).problems.join('\n');
    };
  }

  it('requires the recorded seats to be those that were signed, even without the policy', async () => {
    const problems = await used();
    expect(await problems({})).toBe('');
    expect(await problems({}, null)).toBe('');
    for (const seats of [undefined, [1, 1], [1], [1, 0, 2]]) {
      expect(await problems({ seats }, null)).toContain('do not fill the seats');
    }
  });

  it('compares the seats and the voters with the policy', async () => {
    const problems = await used();
    expect(await problems({ seats: [0, 1] })).toContain('`alice` is not in engineering');
    const threshold = { policy: fixture.policy, quorumOf: () => ({ ...quorum, all: undefined }) };
    expect(await problems({}, threshold)).toContain('approvals of different groups');
    setGroups(['alice', 'carol'], ['bob']);
    expect(await problems({})).toContain('1 of 2 approvals received; still needs 1 approval of engineering');
  });
});
