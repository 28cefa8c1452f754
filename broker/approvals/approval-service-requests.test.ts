// @module-tag heavy

import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  QUORUM,
  SETTLE,
} from '../../test/fakes/approvals/approval-fixture.ts';
import { AuditError } from '../audit/entry/entry.ts';
import { ApprovalRows } from '../state/tables/approval-rows.ts';

let fixture: ApprovalFixture;
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
});
afterEach(() => fixture.close());

it('backlog() counts pending and approved requests and reports the oldest pending time', async () => {
  expect(fixture.service.backlog()).toEqual({ pending: 0, approved: 0, since: undefined });
  const id = await fixture.ask();
  await fixture.approve(id, 0);
  expect(fixture.service.backlog()).toEqual({ pending: 1, approved: 0, since: expect.any(Number) });
  await fixture.approve(id, 1);
  expect(fixture.service.backlog()).toEqual({ pending: 0, approved: 1, since: undefined });
});

describe('approval rules', () => {
  it('invalidates approvals when their rule changes', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    fixture.meanings.set('treasury-moves-funds', 'changed');
    fixture.reload();
    expect(await fixture.ask()).not.toBe(id);
    const [, , carol] = fixture.people;
    const failure = await failureOf(
      fixture.service.approve(id, 'carol', await carol.sign(await fixture.document(id)), carol.voter),
    );
    expect(failure.message).toContain('changed');
    expect((await fixture.seen(id)).state).toBe('expired');
  });

  it('denies a request whose rule was removed or has no valid quorum', async () => {
    for (const approvals of [0, -1, Number.NaN, 0.5])
      expect(
        (await failureOf(fixture.service.take(approvalRequirement(undefined, {}, { approvals })))).reason,
      ).toBe('POLICY_DENIED');
    const none = { ...approvalRequirement(), allowance: { rule: 'treasury-moves-funds' } };
    expect((await failureOf(fixture.service.take(none))).reason).toBe('POLICY_DENIED');
    fixture.meanings.clear();
    fixture.reload();
    expect((await failureOf(fixture.service.take(approvalRequirement()))).reason).toBe('POLICY_DENIED');
  });

  it('asks approvers to approve a digest without its content only if the rule sets `blind` and the digest is not empty', async () => {
    const content = {
      kind: 'not-shown',
      sha256:
        approvalRequirement().content.kind === 'message'
          ? (approvalRequirement().content as { sha256: string }).sha256
          : '',
      bytes: 32,
    } as const;
    expect((await failureOf(fixture.service.take(approvalRequirement(undefined, { content })))).reason).toBe(
      'POLICY_DENIED',
    );
    const id = await fixture.ask(approvalRequirement(undefined, { content }, { blind: true }));
    expect(await fixture.document(id)).toContain('not-shown');
    const nothing = approvalRequirement(
      undefined,
      { content: { kind: 'not-shown', sha256: '', bytes: 0 } },
      { blind: true },
    );
    expect((await failureOf(fixture.service.take(nothing))).reason).toBe('REQUEST_INVALID');
  });
});

describe('the open request limit', () => {
  it('applies per requester and rule', async () => {
    for (let i = 0; i < 20; i++) await fixture.ask(approvalRequirement(`pay ${i}`));
    expect(await failureOf(fixture.service.take(approvalRequirement('one more')))).toMatchObject({
      reason: 'RATE_LIMITED',
      metadata: { retry_after: '60s' },
    });
    await fixture.ask(approvalRequirement('another requester', { requester: `${SETTLE}2` }));
    expect(fixture.log.of('approval')).toHaveLength(21);
  });

  it('holds under concurrency and deduplicates identical requests', async () => {
    const asked = await Promise.allSettled(
      Array.from({ length: 30 }, (_, i) => fixture.service.take(approvalRequirement(`pay ${i}`))),
    );
    const reasons = asked.map((one) => (one as PromiseRejectedResult).reason.reason);
    expect(reasons.filter((reason) => reason === 'APPROVAL_REQUIRED')).toHaveLength(20);
    const again = await Promise.all(
      Array.from({ length: 5 }, () => fixture.ask(approvalRequirement('pay 3'))),
    );
    expect(new Set(again).size).toBe(1);
  });
});

describe('withdrawals and request quotas', () => {
  const mine = { spiffeId: SETTLE };

  it('a requester must wait before asking for approval again after a withdrawal or a rejection, even across a restart', async () => {
    await fixture.service.withdraw(await fixture.ask(), mine);
    expect(await failureOf(fixture.service.take(approvalRequirement()))).toMatchObject({
      reason: 'RATE_LIMITED',
      metadata: { retry_after: '30s' },
    });
    await fixture.restart();
    expect((await failureOf(fixture.service.take(approvalRequirement()))).reason).toBe('RATE_LIMITED');
    // The cooldown applies only to this requester.
    await fixture.ask(approvalRequirement(undefined, { requester: `${SETTLE}2` }));
    fixture.now += 30_000;
    const second = await fixture.ask();
    fixture.now += 1;
    await fixture.service.reject(second, 'no', fixture.people[2].voter);
    await fixture.restart();
    expect((await failureOf(fixture.service.take(approvalRequirement()))).metadata['retry_after']).toBe(
      '60s',
    );
  });

  it('withdrawn requests count against the hourly quota', async () => {
    await fixture.close();
    fixture = await ApprovalFixture.start({ limits: { requestsPerHour: 3, pauseMs: 0 } });
    for (let i = 0; i < 3; i++) {
      await fixture.service.withdraw(await fixture.ask(), mine);
      fixture.now += 60_000;
    }
    const bound = { reason: 'RATE_LIMITED', metadata: { retry_after: '3420s' } };
    expect(await failureOf(fixture.service.take(approvalRequirement()))).toMatchObject(bound);
    await fixture.restart();
    expect(await failureOf(fixture.service.take(approvalRequirement()))).toMatchObject(bound);
    await fixture.ask(approvalRequirement(undefined, { requester: `${SETTLE}2` }));
    fixture.now += 3_420_000;
    await fixture.ask();
    expect((await failureOf(fixture.service.take(approvalRequirement('another')))).reason).toBe(
      'RATE_LIMITED',
    );
  });

  it('concurrent approval requests cannot exceed the hourly quota, and requests that could not be stored do not count against it', async () => {
    await fixture.close();
    fixture = await ApprovalFixture.start({ limits: { requestsPerHour: 2 } });
    fixture.db
      .sql("CREATE TEMP TRIGGER away BEFORE INSERT ON main.approval BEGIN SELECT RAISE(ABORT, 'full'); END")
      .run();
    const reasons = () =>
      Promise.all(
        ['one', 'two', 'three'].map(
          async (text) => (await failureOf(fixture.service.take(approvalRequirement(text)))).reason,
        ),
      );
    expect(await reasons()).toEqual(['BUSY', 'BUSY', 'RATE_LIMITED']);
    fixture.db.sql('DROP TRIGGER away').run();
    expect(await reasons()).toEqual(['APPROVAL_REQUIRED', 'APPROVAL_REQUIRED', 'RATE_LIMITED']);
  });

  it('a request stops counting against the open request limit once it is withdrawn, rejected, used or expired', async () => {
    await fixture.close();
    const limits = { perRequesterAndRule: 2, perRule: 2, total: 2, pauseMs: 0 };
    fixture = await ApprovalFixture.start({ limits });
    const full = async (): Promise<void> =>
      expect((await failureOf(fixture.service.take(approvalRequirement('more')))).reason).toBe(
        'RATE_LIMITED',
      );
    const first = await fixture.ask(approvalRequirement('first'));
    const second = await fixture.ask(approvalRequirement('second'));
    await full();
    await fixture.service.withdraw(first, mine);
    const third = await fixture.ask(approvalRequirement('third'));
    await full();
    await fixture.service.reject(third, 'no', fixture.people[2].voter);
    await fixture.approve(second, 0, 1);
    const use = await fixture.service.take(approvalRequirement('second'));
    const fourth = await fixture.ask(approvalRequirement('fourth'));
    await use.release();
    await full();
    await fixture.restart();
    await full();
    await fixture.service.withdraw(fourth, mine);
    fixture.log.rejection = () => new AuditError('AUDIT_UNAVAILABLE', 'disk full');
    await failureOf(fixture.service.take(approvalRequirement('fifth')));
    fixture.log.rejection = () => undefined;
    await fixture.ask(approvalRequirement('fifth'));
    await full();
    fixture.now += QUORUM.withinMs;
    await fixture.service.tick();
    await fixture.ask(approvalRequirement('sixth'));
    await fixture.ask(approvalRequirement('seventh'));
    await full();
  });
});

describe('notifications and waiters', () => {
  it('retries a notification until it is accepted', async () => {
    let attempts = 0;
    const taken: string[] = [];
    fixture.notify = ({ id }) => {
      if (++attempts < 3) return Promise.reject(new Error('courier is away'));
      taken.push(id);
      return Promise.resolve();
    };
    const id = await fixture.ask();
    await vi.waitUntil(
      async () => {
        await fixture.service.tick();
        return taken.length > 0;
      },
      { interval: 1, timeout: 30_000 },
    );
    expect(taken[0]).toContain(`${id}:opened`);
  });

  it('a wait for approval ends when the request is approved or rejected, or when the caller cancels the wait', async () => {
    const { signal } = new AbortController();
    const id = await fixture.ask();
    const waiting = fixture.service.approved(id, signal);
    await fixture.approve(id, 0, 1);
    await waiting;
    const other = await fixture.ask(approvalRequirement('other'));
    const refused = failureOf(fixture.service.approved(other, signal));
    await fixture.service.reject(other, 'no', fixture.people[2].voter);
    expect(await refused).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      message: expect.stringContaining('rejected: no'),
    });
    const gone = new AbortController();
    fixture.now += 60_000;
    const third = failureOf(
      fixture.service.approved(await fixture.ask(approvalRequirement('third')), gone.signal),
    );
    gone.abort();
    expect(await third).toMatchObject({ reason: 'APPROVAL_REQUIRED', message: 'not yet approved' });
  });

  it('a cancelled wait for approval fails even if the request is already approved', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    expect(await failureOf(fixture.service.approved(id, AbortSignal.abort()))).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      message: 'not yet approved',
    });
  });

  it('reports new and changed approval requests only to watching approvers who may vote on them', async () => {
    const cursor = await fixture.service.cursor();
    const { signal } = new AbortController();
    const next = fixture.service.changes('alice', cursor, signal);
    const id = await fixture.ask();
    const first = await next;
    expect(first.views.map((view) => [view.id, view.state])).toEqual([[id, 'open']]);
    const stop = new AbortController();
    const nothing = fixture.service.changes('mallory', cursor, stop.signal);
    await fixture.approve(id, 0, 1);
    stop.abort();
    expect((await nothing).views).toEqual([]);
    expect((await fixture.service.changes('bob', first.cursor, signal)).views).toMatchObject([
      { id, state: 'approved' },
    ]);
  });
});

describe('large approval tables', () => {
  const others = (count: number) => fixture.addClosedElsewhere(count);

  it('lists newest first and stops reading at the limit', async () => {
    const id = await fixture.ask();
    others(1000);
    const newest = await fixture.ask(approvalRequirement('newest'));
    const reads = vi.spyOn(ApprovalRows.prototype, 'changedBefore');
    const listed = async (limit: number): Promise<readonly string[]> =>
      (await fixture.service.history('alice', limit ?? 100)).views.map((view) => view.id);
    expect(await listed(1)).toEqual([newest]);
    expect(reads.mock.results.map(({ value }) => value.length)).toEqual([200]);
    expect(await listed(100)).toEqual([newest, id]);
    expect((await fixture.service.list('alice')).map((view) => view.id)).toEqual([newest, id]);
    reads.mockRestore();
  });

  it('listing recently decided approval requests yields to the event loop between database pages', async () => {
    const id = await fixture.ask();
    await fixture.approve(id, 0, 1);
    await fixture.service.take(approvalRequirement());
    others(1000);
    await fixture.ask(approvalRequirement('still open'));
    const reads = vi.spyOn(ApprovalRows.prototype, 'changedBefore');
    const recent = fixture.service.recent('alice', 1);
    await nextTurn();
    expect(reads).toHaveBeenCalledTimes(1);
    expect(await recent).toMatchObject({ views: [{ id, state: 'used' }], isComplete: true });
    expect(reads).toHaveBeenCalledTimes(6);
    reads.mockRestore();
  });

  it("marks an approver's recent decisions as incomplete only if the search hits its row limit before finding the requested number", async () => {
    await fixture.approve(await fixture.ask(), 0, 1);
    await fixture.service.take(approvalRequirement());
    others(20_000);
    const id = await fixture.ask(approvalRequirement('newest'));
    await fixture.approve(id, 0, 1);
    await fixture.service.take(approvalRequirement('newest'));
    expect(await fixture.service.recent('alice', 2)).toMatchObject({ views: [{ id }], isComplete: false });
    expect(await fixture.service.recent('alice', 1)).toMatchObject({ views: [{ id }], isComplete: true });
  });

  it('lists open approvals without reading every row', async () => {
    const ids = [
      await fixture.ask(),
      await fixture.ask(approvalRequirement('2')),
      await fixture.ask(approvalRequirement('3')),
    ];
    const reads = [vi.spyOn(ApprovalRows.prototype, 'inStates'), vi.spyOn(ApprovalRows.prototype, 'find')];
    expect(await fixture.service.list('alice', { limit: 2 })).toMatchObject([{ id: ids[2] }, { id: ids[1] }]);
    expect(await fixture.service.list('mallory')).toEqual([]);
    expect(reads.map(({ mock }) => mock.calls.length)).toEqual([0, 2]);
    for (const spy of reads) spy.mockRestore();
  });

  it('does not block the event loop while scanning 1,000 approval requests for changes', async () => {
    await fixture.ask();
    others(1000);
    const giveUp = new AbortController();
    let turns = 0;
    const reads = vi.spyOn(ApprovalRows.prototype, 'changedSince');
    const nothing = fixture.service.changes('mallory', 0, giveUp.signal);
    // Five full pages, a partial one and an empty one, with an event loop turn between each pair.
    while (reads.mock.calls.length < 7) {
      await nextTurn();
      turns++;
    }
    expect(turns).toBeGreaterThanOrEqual(6);
    await nextTurn();
    expect(reads).toHaveBeenCalledTimes(7);
    giveUp.abort();
    expect((await nothing).views).toEqual([]);
    reads.mockRestore();
  });

  it('notifies watching approvers when a multi-use approval is exhausted, but not on earlier uses', async () => {
    const grant = approvalRequirement(undefined, {}, { covers: 'rule', uses: 3 });
    const id = await fixture.ask(grant);
    await fixture.approve(id, 0, 1);
    const giveUp = new AbortController();
    const waiting = fixture.service.changes('alice', await fixture.service.cursor(), giveUp.signal);
    const reads = vi.spyOn(ApprovalRows.prototype, 'changedSince');
    for (let i = 0; i < 2; i++) await fixture.service.take(grant);
    await nextTurn();
    expect(reads).not.toHaveBeenCalled();
    await fixture.service.take(grant);
    expect((await waiting).views).toMatchObject([{ id, state: 'used' }]);
    reads.mockRestore();
  });
});

describe('an unwritable audit log', () => {
  it('prevents opening a request and counting a vote', async () => {
    fixture.log.rejection = () => new AuditError('AUDIT_UNAVAILABLE', 'disk full');
    expect(await failureOf(fixture.service.take(approvalRequirement()))).toMatchObject({
      reason: 'AUDIT_UNAVAILABLE',
    });
    fixture.log.rejection = () => undefined;
    const id = await fixture.ask();
    await fixture.approve(id, 0);
    fixture.log.rejection = ({ operation }) =>
      operation === 'Approvals.Approve' ? new AuditError('AUDIT_UNAVAILABLE', 'disk full') : undefined;
    const [, bob] = fixture.people;
    expect(
      (
        await failureOf(
          fixture.service.approve(id, 'bob', await bob.sign(await fixture.document(id)), bob.voter),
        )
      ).reason,
    ).toBe('AUDIT_UNAVAILABLE');
    fixture.log.rejection = () => undefined;
    expect(await fixture.ask()).toBe(id);
    await fixture.restart();
    expect(fixture.service.stopped).toBeUndefined();
    expect(await fixture.ask()).toBe(id);
    await fixture.approve(id, 1);
    await fixture.service.take(approvalRequirement());
  });
});
