// @module-tag heavy

/** Uses of one approval across a cluster: the budget, cancellation and audit verification. */

import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import {
  type ApprovalCluster,
  type ApprovingBroker,
  startApprovalCluster,
} from '../../../test/fakes/approvals/approval-cluster.ts';
import {
  approvalRequirement,
  failureOf,
  QUORUM,
  SETTLE,
} from '../../../test/fakes/approvals/approval-fixture.ts';
import { once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { canonicalize } from '../../audit/entry/canonical.ts';
import { AuditError, type EntryValue } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import { contentForApprovers } from '../../keyuse/content-for-approvers.ts';
import { ApprovalRows } from '../../state/tables/approval-rows.ts';
import { RequestRows } from '../../state/tables/request-rows.ts';
import { SqliteWriter } from '../../state/tables/writes.ts';
import { type LoggedValue, verifyApprovalUse } from '../audit/logged-use.ts';
import { citedApproval } from '../audit/used-approval.ts';
import { Entitlement } from '../entitlement.ts';
import type { ApprovalRequirement } from '../request/approval-requirement.ts';

let all: ApprovalCluster;
let a: ApprovingBroker;
let b: ApprovingBroker;
let c: ApprovingBroker;

beforeEach(async () => {
  all = await startApprovalCluster();
  [a, b, c] = all.brokers;
});
afterEach(() => all[Symbol.asyncDispose]());

const ONCE = approvalRequirement();
const times = (uses: number, more: Partial<ApprovalRequirement> = {}) =>
  approvalRequirement(undefined, more, { uses });

/** Opens a request at A and approves it at B and C. */
async function approved(asked = ONCE): Promise<string> {
  const id = await a.ask(asked);
  await b.approve(id, 0);
  await c.approve(id, 1);
  return id;
}

/** Waits for every peer's heartbeat, and then overrides fields in the broker's list of peers. */
async function hearPeers({ member }: ApprovingBroker, override = {}): Promise<void> {
  await once(member, () => member.cluster.peers().every(({ isLive }) => isLive));
  const peers = member.cluster.peers.bind(member.cluster);
  member.cluster.peers = () => peers().map((peer) => ({ ...peer, ...override }));
}

/** Verifies a use as `audit show` does, using only that broker's audit log. */
function check(broker: ApprovingBroker, record: EntryValue, edit = (entry: LoggedValue) => entry) {
  const { fixture } = all;
  const time = new Date(fixture.now + broker.aheadMs).toISOString();
  const proven = (leafIndex: number) => ({
    leafIndex,
    entry: edit({ ...JSON.parse(canonicalize(broker.log.entries[leafIndex])), time }),
  });
  const inputs = { at: fixture.now, bytes: 15, content: 'message', evidence: [], peer: '', approval: record };
  const { operation, key, algorithm, allowance } = ONCE;
  const use = {
    kind: 'key-use',
    time,
    subject: SETTLE,
    operation,
    key,
    algorithm,
    rule: allowance.rule,
    inputs,
  };
  const { votes, opened } = citedApproval({ inputs })!;
  return verifyApprovalUse({
    use: { leafIndex: 99, entry: { ...use, policy: fixture.policy.hash } },
    origin: broker.log.origin,
    votes: votes.map(proven),
    opened: proven(opened!),
    policy: { policy: fixture.policy, quorumOf: () => QUORUM },
  });
}

const HOLDS = { problems: [], untold: [], votes: [{ problem: undefined }, { problem: undefined }] };

describe('a shared approval budget', () => {
  test.each([1, 7, 400])(
    'an approval for %i uses allows exactly that many when three brokers use it concurrently',
    async (uses) => {
      const asked = times(uses);
      const id = await approved(asked);
      const each = Math.ceil(uses / 3) + 2;
      const results = await Promise.allSettled(
        [a, b, c].flatMap(({ service }) => Array.from({ length: each }, () => service.take(asked))),
      );
      const numbers = results.flatMap((one) => (one.status === 'fulfilled' ? one.value.use : []));
      expect(numbers.sort((x, y) => x - y)).toEqual(Array.from({ length: uses }, (_, i) => i + 1));
      const reasons = results.flatMap((one) =>
        one.status === 'rejected' ? (one.reason as Failure).reason : [],
      );
      expect(new Set(reasons)).toEqual(new Set(['APPROVAL_REQUIRED']));
      for (const broker of [a, b, c])
        expect(await broker.seen(id)).toMatchObject({ state: 'used', used: uses });
    },
  );

  test("a broker takes an approval's uses one at a time, so no unused ones are lost when that broker is disconnected", async () => {
    const asked = times(1000);
    const id = await approved(asked);
    await b.service.take(asked);
    b.member.line.isCut = true;
    expect((await c.service.take(asked)).use).toBe(2);
    expect((await a.seen(id)).used).toBe(2);
  });

  test("a use that is refused after its reservation is released together with its holder's", async () => {
    const id = await approved();
    const writer = new SqliteWriter(a.member.store);
    const holder = {
      noteWritten: vi.fn(),
      noteUnacknowledged: vi.fn(),
      releaseWith: vi.fn((uses) => writer.write(uses)),
    };
    const alongside = () => {
      vi.spyOn(Entitlement.prototype, 'ever').mockImplementationOnce(() => {
        throw new Failure('BUSY', 'refused');
      });
      return [{ kind: 'remove-request', subject: 'a', id: Buffer.alloc(16) }] as const;
    };
    await expect(a.service.take({ ...ONCE, holder, alongside })).rejects.toThrow('refused');
    expect(holder.releaseWith).toHaveBeenCalledAfter(holder.noteWritten);
    expect(holder.noteUnacknowledged).not.toHaveBeenCalled();
    expect((await b.seen(id)).used).toBe(0);
  });

  test('tells the holder if the write that reserves a use is not acknowledged', async () => {
    await approved();
    const holder = { noteWritten: vi.fn(), noteUnacknowledged: vi.fn(), releaseWith: vi.fn() };
    const alongside = () => {
      a.member.line.mishap = 'held up';
      return [];
    };
    await a.member.cluster.catchUp();
    await expect(a.service.take({ ...ONCE, holder, alongside })).rejects.toThrow('cannot change');
    expect(holder.noteUnacknowledged).toHaveBeenCalledOnce();
  });

  test("when three brokers use one approval concurrently, each stores its use's sequence number with the request for retries", async () => {
    const named = (name: string): ApprovalRequirement =>
      times(3, {
        alongside: (_, use) => {
          const row = {
            subject: name,
            id: Buffer.alloc(16),
            digest: Buffer.alloc(32),
            at: 1,
            body: `${use}`,
          };
          return [{ kind: 'put-request', row: { ...row, result: null } }];
        },
      });
    await approved(times(3));
    const uses = await Promise.all([a, b, c].map(({ service, log }) => service.take(named(log.origin))));
    await a.member.cluster.catchUp();
    const written = ['a', 'b', 'c'].map(
      (name) => new RequestRows(a.member.store).find(name, Buffer.alloc(16))?.body,
    );
    expect(written).toEqual(uses.map(({ use }) => `${use}`));
  });

  test.each([1, 2])(
    'an approval use that one broker reserves and then releases is available to another broker (approved uses: %i)',
    async (uses) => {
      const asked = times(uses);
      const id = await approved(asked);
      if (uses === 2) await c.service.take(asked);
      const out = await b.service.take(asked);
      expect((await c.seen(id)).state).toBe('used');
      await out.release();
      expect(await c.service.take(asked)).toMatchObject({ id, use: out.use });
      expect(await a.ask(asked)).not.toBe(id);
    },
  );

  test('consumes a use once when the database response is lost', async () => {
    const id = await approved(times(2));
    await b.tick();
    b.member.line.mishap = 'answer lost';
    expect((await b.service.take(times(2))).use).toBe(1);
    expect((await a.seen(id)).used).toBe(1);
  });
});

describe('a rejection or withdrawal at one broker', () => {
  test('stops an in-flight use at another broker and all later uses', async () => {
    const id = await approved(times(5));
    const out = await b.service.take(times(5));
    expect(out.rejectionReason()).toBeUndefined();
    await c.reject(id);
    // No new request opens either: the cooldown applies at every broker.
    for (const { service } of [a, b, c])
      expect(await failureOf(service.take(times(5)))).toMatchObject({
        reason: 'RATE_LIMITED',
        message: expect.stringContaining('rejected: not ours'),
        metadata: { retry_after: '30s' },
      });
    expect(out.rejectionReason()?.message).toBe('the approval is rejected: not ours');
    expect((await failureOf(a.service.revalidateUse(times(5), out))).message).toContain('rejected');
  });

  test.each([
    [
      'rejected',
      (id: string) => c.reject(id),
      'too late: the approval is already used; only a use that has not',
    ],
    [
      'withdrawn',
      (id: string) => c.service.withdraw(id, { spiffeId: SETTLE }),
      'already used: it was withdrawn after its last use',
    ],
  ])(
    'a %s approval stays unusable when another broker gives back the last use, which it had reserved',
    async (_how, end, told) => {
      const id = await approved();
      const out = await b.service.take(ONCE);
      expect((await failureOf(end(id))).message).toContain(told);
      await b.member.cluster.catchUp();
      expect(out.rejectionReason()?.reason).toBe('APPROVAL_REQUIRED');
      await out.release();
      expect(await a.seen(id)).toMatchObject({ state: 'expired', used: 0 });
      expect(await b.ask(ONCE)).not.toBe(id);
    },
  );

  test('blocks a request at another broker that has checked the approval but not yet consumed it', async () => {
    const id = await approved();
    const { reached, release } = b.log.hold();
    const taking = failureOf(b.service.take(ONCE));
    await reached;
    await c.reject(id);
    release();
    expect((await taking).message).toBe('the approval is rejected: not ours');
    expect((await a.seen(id)).used).toBe(0);
  });
});

describe('the audit entry of an approved key use in a cluster', () => {
  test("can be verified from one broker's audit log alone, which names the brokers that received the approval request and each vote", async () => {
    await approved();
    const { record } = await b.service.take(ONCE);
    expect(await check(b, record)).toMatchObject({
      ...HOLDS,
      askedAt: 'a',
      votes: [
        { approver: 'alice', problem: undefined, copiedFrom: { origin: 'b', leafIndex: 0 } },
        { approver: 'bob', problem: undefined, copiedFrom: { origin: 'c', leafIndex: 0 } },
      ],
    });
  });

  test('refers to the existing audit entries of local votes, and copies a vote cast at another broker into the log only once', async () => {
    const id = await a.ask(times(3));
    await a.approve(id, 0);
    await b.approve(id, 1);
    const uses = await Promise.all([1, 2].map(() => a.service.take(times(3))));
    expect(uses.map(({ votes }) => votes)).toEqual([
      [1, 2],
      [1, 2],
    ]);
    const operations = a.log.entries.map(({ operation }) => operation);
    expect(operations).toEqual(['Approvals.Open', 'Approvals.Approve', 'Approvals.CopyVote']);
    await c.service.isApproved(times(3));
    expect([a, c].map(({ service }) => service.neededFrom())).toEqual([0, Number.POSITIVE_INFINITY]);
  });

  test.each([
    ['the request and a vote', 0, 0],
    ['the request, whose place another request took', 0, 1],
    ['a vote, whose place the next vote took', 1, 0],
    ['a vote, whose place another request took', 1, 1],
  ])('passes verification after a revert of the log has lost %s', async (_, keptEntries, otherRequests) => {
    const id = await a.ask(ONCE);
    await a.approve(id, 0);
    a.log.entries.length = keptEntries;
    await a.start();
    if (otherRequests > 0) await a.ask(approvalRequirement('another message'));
    await a.approve(id, 1);
    const { record } = await a.service.take(ONCE);
    expect(await check(a, record)).toMatchObject(HOLDS);
  });

  test('fails verification if a request or vote copied from another broker has the wrong origin or signature', async () => {
    await approved();
    const { record } = await b.service.take(ONCE);
    const edited = (more: object) => (entry: LoggedValue) => ({
      ...entry,
      detail: { ...(entry['detail'] as object), ...more },
    });
    const moved = await check(b, record, edited({ from: { origin: 'x', leaf: 0 } }));
    expect(moved.problems).toEqual(['the approval request differs in: origin']);
    const forged = await check(b, record, edited({ signature: await all.fixture.people[0].sign('{}') }));
    expect(forged.votes.map(({ problem }) => problem)).toEqual(['does not verify', 'does not verify']);
  });

  test('passes verification when the request is retried at another broker, even after the approval expires', async () => {
    await approved();
    const first = await b.service.take(ONCE);
    all.fixture.now += QUORUM.withinMs;
    expect(await check(c, (await c.service.revalidateUse(ONCE, first)).record)).toMatchObject(HOLDS);
  });

  test("leaves the approval unconsumed if other brokers' votes cannot be copied to the local audit log", async () => {
    const id = await approved();
    b.log.rejection = () => new AuditError('AUDIT_UNAVAILABLE', 'the disk is full');
    expect((await failureOf(b.service.take(ONCE))).reason).toBe('AUDIT_UNAVAILABLE');
    expect((await a.seen(id)).used).toBe(0);
    b.log.rejection = () => undefined;
    expect(await check(b, (await b.service.take(ONCE)).record)).toMatchObject(HOLDS);
  });

  test('passes verification at a broker whose clock is 90 s behind, and records 90 s of clock uncertainty', async () => {
    b.aheadMs = -90_000;
    await hearPeers(b, { skewMs: 90_000 });
    await approved();
    const { record } = await b.service.take(ONCE);
    expect(record).toMatchObject({ doubt: 90_000 });
    expect(await check(b, record)).toMatchObject(HOLDS);
  });
});

test('an approval outlives the outvoted clock of the broker that opened it', async () => {
  const id = await approved();
  a.aheadMs = 30 * 86_400_000;
  a.isOutvoted = true;
  expect((await failureOf(a.service.take(ONCE))).reason).toBe('BUSY');
  expect((await a.seen(id)).state).toBe('approved');
  const { cluster } = b.member;
  await once(b.member, () => cluster.peers().every(({ isLive }) => isLive));
  const [ofA, ofC] = cluster.peers();
  cluster.peers = () => [
    { ...ofA, skewMs: a.aheadMs, reports: { status: {}, features: ['clock-votes'] } },
    ofC,
  ];
  expect(await check(b, (await b.service.take(ONCE)).record)).toMatchObject(HOLDS);
});

describe('a request that a fast clock dated in the future', () => {
  async function askedAhead(aheadMs: number): Promise<string> {
    a.aheadMs = aheadMs;
    const id = await a.ask(ONCE);
    a.aheadMs = 0;
    return id;
  }

  test.each([
    [61_000, 'expired'],
    [59_000, 'open'],
  ])('has one state at every member once the clock is set back by %i ms: %s', async (aheadMs, state) => {
    const id = await askedAhead(aheadMs);
    for (const broker of [b, c, a]) {
      await hearPeers(broker);
      expect((await broker.seen(id)).state).toBe(state);
    }
  });

  test('stays open at a member that cannot compare clocks with the opening member', async () => {
    const id = await askedAhead(90_000);
    await hearPeers(b, { isLive: false });
    expect((await b.seen(id)).state).toBe('open');
  });
});

test('approval calls, including those waiting for a vote, fail during a database outage and work again afterwards', async () => {
  const id = await approved();
  const other = await b.ask(approvalRequirement('pay 2'));
  const waiting = failureOf(b.service.approved(other, new AbortController().signal));
  const entries = b.log.size;
  b.member.line.isCut = true;
  await once(b.member, () => b.member.cluster.writeBlockedReason !== undefined);
  const { service } = b;
  const refused = [
    service.take(ONCE),
    service.take(approvalRequirement('pay 3')),
    b.reject(id),
    service.list('alice'),
  ];
  for (const failure of await Promise.all([waiting, ...refused.map(failureOf)]))
    expect(failure).toMatchObject({ reason: 'STATE_UNAVAILABLE', performed: 'no' });
  expect([b.log.size, new ApprovalRows(b.member.store).find(id)?.used]).toEqual([entries, 0]);
  // A request that a rule without a quorum may allow makes this call. Here the policy also invalidates an approval.
  b.policy = { ...all.fixture.policy, authorityOf: () => 'another' };
  expect(await service.isApproved(ONCE)).toBe(false);
  b.policy = undefined;
  await b.start();
  b.member.line.isCut = false;
  await once(b.member, () => b.member.cluster.writeBlockedReason === undefined);
  expect((await b.service.take(ONCE)).id).toBe(id);
});

test('a repeated request gives every member the content that its released last use deleted', async () => {
  const bytes = Buffer.from('pay 100');
  const asked = approvalRequirement(undefined, contentForApprovers({ kind: 'message', bytes }));
  const id = await approved(asked);
  await (await a.service.take(asked)).release();
  const carol = all.fixture.people[2].id;
  expect(await c.service.attachment(id, carol)).toBeUndefined();
  all.fixture.frozen.add(all.fixture.people[0].id);
  expect(await b.ask(asked)).toBe(id);
  expect(Buffer.from(await c.service.attachment(id, carol))).toEqual(bytes);
});
