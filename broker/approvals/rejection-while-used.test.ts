import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  SETTLE,
} from '../../test/fakes/approvals/approval-fixture.ts';
import type { ApprovalRequirement } from './request/approval-requirement.ts';

let fixture: ApprovalFixture;
beforeEach(async () => {
  fixture = await ApprovalFixture.start();
});
afterEach(() => fixture.close());

const reject = (id: string) => fixture.service.reject(id, 'not our account', fixture.people[2].voter);
/** Advances past the rejection cooldown, but stays within the approval's 15 minutes. */
const later = (): void => {
  fixture.now += 60_000;
};

/** Approves a request and reserves all its uses, leaving their outcome undecided. */
async function allOut(asked: ApprovalRequirement, uses: number) {
  const id = await fixture.ask(asked);
  await fixture.approve(id, 0, 1);
  const out = [];
  for (let i = 0; i < uses; i++) out.push(await fixture.service.take(asked));
  expect((await fixture.seen(id)).state).toBe('used');
  return { id, out };
}

describe("an approver's rejection while an approved operation is in flight", () => {
  it('the approval stays rejected when the operation is abandoned and gives back the use that it had reserved', async () => {
    const asked = approvalRequirement();
    const { id, out } = await allOut(asked, 1);
    expect((await reject(id)).state).toBe('rejected');
    expect(out[0]!.rejectionReason()).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      message: expect.stringContaining('not our account'),
    });
    await out[0]!.release();
    expect(await fixture.seen(id)).toMatchObject({
      state: 'rejected',
      reason: 'not our account',
      closedBy: 'carol',
      used: 0,
    });
    expect(await fixture.service.isApproved(asked)).toBe(false);
    later();
    expect(await fixture.ask(asked)).not.toBe(id);
    expect(fixture.log.of('approval').at(-2)).toMatchObject({ operation: 'Approvals.Reject' });
  });

  it('a rejected standing grant stays rejected when unfinished operations give back the uses that they reserved', async () => {
    const grant = approvalRequirement(undefined, {}, { covers: 'rule', uses: 3 });
    const { id, out } = await allOut(grant, 3);
    out[0]!.keep();
    await reject(id);
    await out[1]!.release();
    await out[2]!.release();
    expect(await fixture.seen(id)).toMatchObject({ state: 'rejected', used: 1 });
    later();
    expect(await fixture.ask(grant)).not.toBe(id);
  });

  it('ends a multi-use grant even if the broker has reserved some of its uses in advance', async () => {
    const grant = approvalRequirement(undefined, {}, { covers: 'rule', uses: 400 });
    const id = await fixture.ask(grant);
    await fixture.approve(id, 0, 1);
    const use = await fixture.service.take(grant);
    await reject(id);
    expect(use.rejectionReason()).toBeDefined();
    await use.release();
    expect((await fixture.seen(id)).state).toBe('rejected');
    expect(await fixture.service.isApproved(grant)).toBe(false);
  });

  it('stays in effect if the broker crashes before the operation finishes, and after another restart', async () => {
    const { id, out } = await allOut(approvalRequirement(), 1);
    await reject(id);
    fixture.crash();
    // The broker that held the use has crashed and its store is closed, so this release has no effect.
    await out[0]!.release();
    await fixture.open();
    expect((await fixture.seen(id)).state).toBe('rejected');
    await fixture.restart();
    expect((await fixture.seen(id)).state).toBe('rejected');
    expect(fixture.service.stopped).toBeUndefined();
  });

  it('the rejection fails with "already used" if the approved operation has completed', async () => {
    const { id, out } = await allOut(approvalRequirement(), 1);
    out[0]!.keep();
    expect((await failureOf(reject(id))).message).toContain('already used');
    expect(await fixture.seen(id)).toMatchObject({ state: 'used', used: 1 });
  });

  it('blocks the retry of a request whose response was lost', async () => {
    const { out } = await allOut(approvalRequirement(), 1);
    const { id, use, record } = out[0]!;
    const again = await fixture.service.revalidateUse(approvalRequirement(), { id, use, record });
    expect(again.rejectionReason()).toBeUndefined();
    await reject(id);
    expect(again.rejectionReason()).toMatchObject({ message: expect.stringContaining('not our account') });
    // The outcome is unknown, so the use is not released, and nothing more may run under it.
    out[0]!.keep();
    expect(again.rejectionReason()).toMatchObject({ message: expect.stringContaining('not our account') });
    const failure = await failureOf(
      fixture.service.revalidateUse(approvalRequirement(), { id, use, record }),
    );
    expect(failure).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      message: expect.stringContaining('not our account'),
    });
    await fixture.restart();
    expect(
      (await failureOf(fixture.service.revalidateUse(approvalRequirement(), { id, use, record }))).message,
    ).toContain('not our account');
  });

  it("unlike a rejection, an approval's expiry does not block a retry of the operation, unless its recorded time was altered", async () => {
    const { out } = await allOut(approvalRequirement(), 1);
    const { id, use, record } = out[0]!;
    fixture.now += 20 * 60_000;
    const again = await fixture.service.revalidateUse(approvalRequirement(), { id, use, record });
    expect(again.record).toEqual(record);
    // A record with a different time has been tampered with.
    const forged = { ...(record as object), at: fixture.now } as typeof record;
    expect(
      (await failureOf(fixture.service.revalidateUse(approvalRequirement(), { id, use, record: forged })))
        .message,
    ).toContain('notAfter');
  });

  it('is reported to waiters and sends a notification', async () => {
    const { id } = await allOut(approvalRequirement(), 1);
    await reject(id);
    const waiting = fixture.service.approved(id, new AbortController().signal);
    expect((await failureOf(waiting)).message).toContain('not our account');
    await vi.waitUntil(() => fixture.notices.some(({ kind }) => kind === 'rejected'), {
      interval: 1,
      timeout: 30_000,
    });
  });
});

describe('releasing a reserved approval use', () => {
  it('a withdrawn approval stays withdrawn when an unfinished operation gives back the use that it had reserved', async () => {
    const { id, out } = await allOut(approvalRequirement(), 1);
    await fixture.service.withdraw(id, { spiffeId: SETTLE });
    await out[0]!.release();
    expect((await fixture.seen(id)).state).toBe('withdrawn');
  });

  it('does not reopen an approval invalidated by a policy change, even after a rollback', async () => {
    const { id, out } = await allOut(approvalRequirement(), 1);
    fixture.meanings.set('treasury-moves-funds', 'another');
    fixture.reload();
    await fixture.service.tick();
    fixture.meanings.set('treasury-moves-funds', 'as it was');
    fixture.reload();
    expect(out[0]!.rejectionReason()).toMatchObject({ message: expect.stringContaining('has changed') });
    await out[0]!.release();
    expect(await fixture.seen(id)).toMatchObject({ state: 'expired', used: 0 });
    expect(await fixture.ask()).not.toBe(id);
  });

  it('makes a single-use approval usable again when the request that reserved it releases it unused', async () => {
    const { id, out } = await allOut(approvalRequirement(), 1);
    expect(out[0]!.rejectionReason()).toBeUndefined();
    await out[0]!.release();
    expect(await fixture.seen(id)).toMatchObject({ state: 'approved', used: 0 });
    expect((await fixture.service.take(approvalRequirement())).id).toBe(id);
  });
});
