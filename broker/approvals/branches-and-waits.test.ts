import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { startApprovalCluster } from '../../test/fakes/approvals/approval-cluster.ts';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  Person,
  START,
} from '../../test/fakes/approvals/approval-fixture.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import { warningsOf } from '../common/alarms/alarm.ts';
import { quorumAlarms } from '../server/status/quorums.ts';
import { verifyApprovalUse } from './audit/logged-use.ts';
import { asApprovalRequest } from './request/approval-request.ts';

const [ALICE, BOB, CAROL] = [0, 1, 2];
const MINUTE = 60_000;
const WAIT = 5 * MINUTE;
const ENGINEERS = [{ approvals: 2, groups: ['engineering'] }];
const CISO = [{ approvals: 1, groups: ['ciso'] }];
const BRANCHES = { approvals: 1, groups: ['engineering', 'ciso'], any: [ENGINEERS, CISO] };
const EITHER = approvalRequirement(undefined, {}, BRANCHES);
const DELAYED = approvalRequirement(undefined, {}, { waitMs: WAIT });
const BOTH = approvalRequirement(undefined, {}, { ...BRANCHES, waitMs: WAIT });

let fixture: ApprovalFixture;
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
  fixture.groups.set('engineering', new Set(['alice', 'bob'])).set('ciso', new Set(['carol']));
});
afterEach(() => fixture.close());

const refusal = (asked = DELAYED) => failureOf(fixture.service.take(asked));

async function voted(asked = DELAYED, people = [ALICE, BOB]): Promise<string> {
  const id = await fixture.ask(asked);
  await fixture.approve(id, ...people);
  return id;
}

async function expectUsableAfter(ms: number, asked = DELAYED) {
  fixture.now += ms - 1;
  expect((await refusal(asked)).message).toContain('the waiting period ends at');
  fixture.now += 1;
  return fixture.service.take(asked);
}

describe('`any`', () => {
  it.each([
    [BOB, { branch: 1, votes: [1, 2], seats: [0, 0] }],
    [CAROL, { branch: 0, votes: [2], seats: [0] }],
  ])('is met by a whole branch, and the use cites only that', async (second, cited) => {
    const id = await voted(EITHER, [ALICE]);
    await fixture.restart();
    expect(await refusal(EITHER)).toMatchObject({
      message: expect.stringContaining(
        '1 of 2 approvals received; still needs either 1 approval of engineering, or 1',
      ),
      metadata: { open_seats: 'engineering:1;ciso:1' },
    });
    await fixture.approve(id, second);
    expect((await fixture.service.take(EITHER)).record).toMatchObject(cited);
  });

  it('raises a warning only when freezes leave no branch', () => {
    const policy = { ...fixture.policy, quorums: [EITHER.allowance] };
    expect(warningsOf(quorumAlarms(policy, ({ id }) => id === 'carol'))).toEqual([]);
    expect(warningsOf(quorumAlarms(policy, ({ id }) => id !== 'alice'))).toEqual([
      expect.stringContaining('(1 of 2)'),
    ]);
  });
});

it('a document has `any` and the wait only if its quorum does', async () => {
  expect(await fixture.document(await fixture.ask())).not.toMatch(/"any"|"waitSeconds"/);
  const { act } = await fixture.seen(await fixture.ask(BOTH));
  expect(act).toMatchObject({ any: [CISO, ENGINEERS], waitSeconds: 300 });
  for (const change of [
    { any: [] },
    { any: [[]] },
    { all: CISO },
    { waitSeconds: 0 },
    { waitSeconds: '1' },
  ]) {
    expect(() => asApprovalRequest({ ...act, ...change })).toThrow('not a version 1');
  }
});

describe('the waiting period', () => {
  it('starts when the quorum is met, and neither a further vote nor a restart moves it', async () => {
    const id = await voted(DELAYED, [ALICE]);
    fixture.now += 6 * MINUTE;
    await fixture.approve(id, BOB);
    fixture.now += MINUTE;
    await fixture.approve(id, CAROL);
    await fixture.restart();
    expect(await fixture.seen(id)).toMatchObject({ state: 'open', waitsUntil: '2026-03-01T12:11:00Z' });
    expect(fixture.service.granted()).toMatchObject([{ id }]);
    const use = await expectUsableAfter(WAIT - MINUTE);
    expect((await fixture.service.revalidateUse(DELAYED, use)).record).toEqual(use.record);
  });

  it('lets a voter of another branch veto, which a restored state does not undo', async () => {
    const id = await voted(BOTH, [CAROL]);
    await fixture.copyState('backup');
    await fixture.open();
    fixture.now += WAIT - 1;
    await fixture.service.reject(id, 'wrong build', fixture.people[ALICE].voter);
    fixture.now += 1;
    expect((await refusal(BOTH)).message).toContain('rejected: wrong build');
    fixture.now += MINUTE;
    expect((await refusal(BOTH)).message).toMatch(/^0 of 1 .* an earlier request was rejected: wrong build/);
    await fixture.putBack('backup');
    expect((await refusal(BOTH)).message).toContain('approvals are stopped');
  });

  it('reminds the approvers at its start, and wakes the caller at its end', async () => {
    const id = await voted();
    const waiting = fixture.service.approved(id, new AbortController().signal);
    const kinds = async () => {
      await fixture.service.tick();
      return fixture.notices.map(({ kind }) => kind);
    };
    await expect.poll(kinds).toEqual(['opened', 'reminder']);
    expect(fixture.notices[1].waitsUntil).toBe('2026-03-01T12:05:00Z');
    fixture.now += WAIT;
    await expect.poll(kinds).toEqual(['opened', 'reminder', 'approved']);
    await waiting;
  });

  it('is prolonged by clock uncertainty at the vote and at the use', async () => {
    fixture.uncertaintyMs = 2000;
    await voted();
    await expectUsableAfter(WAIT + 4000);
  });

  it('does not count time that the broker has not seen pass', async () => {
    await voted();
    fixture.now += WAIT;
    fixture.unseenMs = WAIT;
    expect((await refusal()).metadata.waits_until).toBe('2026-03-01T12:10:00Z');
    await fixture.restart();
    await expectUsableAfter(WAIT);
  });

  it('is not shortened by a restart with a fast clock', async () => {
    await voted();
    fixture.now += MINUTE + WAIT;
    fixture.stoppedMs = WAIT;
    await fixture.restart();
    await expectUsableAfter(WAIT - MINUTE);
  });

  it("counts a member's downtime only while another member confirms the time", async () => {
    await using cluster = await startApprovalCluster();
    const [a, b] = cluster.brokers;
    const id = await a.ask(DELAYED);
    for (const person of [ALICE, BOB]) await a.approve(id, person);
    cluster.fixture.now += WAIT;
    cluster.fixture.stoppedMs = WAIT;
    const peers = b.member.cluster.peers();
    let isLive = false;
    b.member.cluster.peers = () => peers.map((peer) => ({ ...peer, isLive }));
    await b.start();
    expect(await b.ask(DELAYED)).toBe(id);
    isLive = true;
    expect((await b.service.take(DELAYED)).id).toBe(id);
  });

  it('refuses a vote that comes too late, and tells the requester', async () => {
    const id = await voted(DELAYED, [ALICE]);
    fixture.now += 10 * MINUTE;
    expect((await failureOf(fixture.approve(id, BOB))).message).toContain('too late to vote');
    expect((await refusal()).metadata.approvers).toBe('too-late');
    expect((await fixture.seen(id)).blocked).toContain('too late');
    await expect(fixture.service.approved(id, new AbortController().signal)).rejects.toThrow('too late');
  });

  it('starts again with a vote that replaces a lost one, even for a reserved use', async () => {
    const id = await voted();
    fixture.now += WAIT;
    await fixture.approve(id, CAROL);
    const use = await fixture.service.take(DELAYED);
    fixture.frozen.add('bob');
    expect(use.rejectionReason()?.message).toContain('waiting period');
    await use.release();
    await expectUsableAfter(WAIT);
  });

  it('starts again when a needed approver is unfrozen', async () => {
    await voted();
    fixture.frozen.add('bob');
    fixture.now += WAIT;
    await fixture.service.tick();
    fixture.frozen.clear();
    await expectUsableAfter(WAIT);
  });

  it.each([0, MINUTE])('remembers an unfreeze through a restart %i ms later', async (afterMs) => {
    const id = await voted(DELAYED, [BOB]);
    fixture.frozen.add('bob');
    await fixture.approve(id, ALICE);
    await fixture.service.tick();
    fixture.now += WAIT;
    await fixture.service.tick();
    fixture.frozen.clear();
    fixture.now += afterMs;
    if (afterMs > 0) await fixture.service.tick();
    await fixture.restart();
    await refusal();
    await expectUsableAfter(WAIT - afterMs);
  });

  it('starts again if the record of interrupted votes is damaged', async () => {
    await voted();
    fixture.now += WAIT;
    writeFileSync(join(fixture.directory, 'interrupted-votes.json'), '{');
    await fixture.restart();
    await refusal();
    await expectUsableAfter(WAIT);
  });

  it("is not moved by the rotation of an approver's key", async () => {
    const id = await voted();
    const bob = new Person('bob');
    fixture.approvers.set('bob', { ...bob.approver, keys: [fixture.people[BOB].key, bob.key] });
    fixture.now += MINUTE;
    await fixture.service.approve(id, 'bob', await bob.sign(await fixture.document(id)), bob.voter);
    fixture.approvers.set('bob', bob.approver);
    await expectUsableAfter(WAIT - MINUTE);
  });

  it('is not shortened by an earlier time in the stored votes', async () => {
    const id = await voted();
    fixture.db.sql('UPDATE approval_vote SET signature = replace(signature, ?, ?)').run(`${START}`, '1');
    await fixture.restart();
    expect((await fixture.seen(id)).state).toBe('expired');
  });

  it('holds at a member with a fast clock, and the leader announces its end', async () => {
    await using cluster = await startApprovalCluster();
    const [a, b, c] = cluster.brokers;
    const id = await a.ask(DELAYED);
    await a.approve(id, ALICE);
    await b.approve(id, BOB);
    c.aheadMs = 30_000;
    const peers = c.member.cluster.peers();
    c.member.cluster.peers = () => peers.map((peer) => ({ ...peer, skewMs: -c.aheadMs }));
    await c.start();
    cluster.fixture.now += WAIT - 1;
    for (const broker of cluster.brokers) expect(await broker.ask(DELAYED)).toBe(id);
    await a.tick();
    cluster.fixture.now += 1;
    await a.tick();
    await expect.poll(() => a.told.map(({ kind }) => kind)).toEqual(['opened', 'reminder', 'approved']);
    expect((await c.service.take(DELAYED)).id).toBe(id);
  });

  it('holds if a member with a slow clock takes the votes', async () => {
    await using cluster = await startApprovalCluster();
    const [a, b] = cluster.brokers;
    b.aheadMs = -30_000;
    const peers = b.member.cluster.peers();
    b.member.cluster.peers = () => peers.map((peer) => ({ ...peer, skewMs: -b.aheadMs }));
    const id = await b.ask(DELAYED);
    for (const person of [ALICE, BOB]) await b.approve(id, person);
    cluster.fixture.now += WAIT - 1;
    expect(await a.ask(DELAYED)).toBe(id);
  });
});

describe('offline verification', () => {
  async function problems(change: object, quorum?: object): Promise<string> {
    const time = new Date(fixture.now).toISOString();
    const [opened, vote, use] = fixture.log.entries.map((entry, leafIndex) => ({
      leafIndex,
      entry: { ...JSON.parse(canonicalize(entry)), time },
    }));
    Object.assign(use.entry, { key: BOTH.key, algorithm: BOTH.algorithm, policy: fixture.policy.hash });
    Object.assign(use.entry.inputs.approval, change);
    const policy = quorum && {
      policy: fixture.policy,
      quorumOf: () => ({ ...BOTH.allowance.quorum, ...quorum }),
    };
    const evidence = { use, origin: fixture.log.origin, opened, votes: [vote], policy };
    return (await verifyApprovalUse(evidence)).problems.join('\n');
  }

  it.each([
    [/^$/, {}, undefined],
    [/^$/, {}, {}],
    [/names no branch/, { branch: undefined }, undefined],
    [/do not fill the seats/, { branch: 1 }, undefined],
    [/before the end of the waiting period/, { at: START + MINUTE + WAIT - 1 }, undefined],
    [/different waiting period/, {}, { waitMs: 2 * WAIT }],
    [/different groups/, {}, { any: [CISO] }],
  ])('reports %s for the record %j and the quorum %j', async (expected, change, quorum) => {
    const id = await fixture.ask(BOTH);
    fixture.now += MINUTE;
    await fixture.approve(id, CAROL);
    fixture.now += WAIT;
    await fixture.record((await fixture.service.take(BOTH)).record);
    expect(await problems(change, quorum)).toMatch(expected);
  });
});
