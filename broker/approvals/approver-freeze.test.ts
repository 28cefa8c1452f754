import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { ApprovalFixture, approvalRequirement } from '../../test/fakes/approvals/approval-fixture.ts';
import { Failure } from '../common/errors/failure.ts';

let fixture: ApprovalFixture;

beforeEach(async () => {
  fixture = await ApprovalFixture.start();
});
afterEach(() => fixture.close());

async function refusalOf(promise: Promise<unknown>): Promise<Failure> {
  const error: unknown = await promise.then(
    () => undefined,
    (reason: unknown) => reason,
  );
  if (!(error instanceof Failure)) throw new Error('it was not refused');
  return error;
}

async function ask(): Promise<string> {
  return (await refusalOf(fixture.service.take(approvalRequirement()))).metadata['approval']!;
}

async function approve(id: string, ...who: readonly number[]): Promise<void> {
  const { requester } = approvalRequirement();
  for (const at of who) {
    const person = fixture.people[at]!;
    const { document } = (await fixture.service.get(id, { spiffeId: requester }))!;
    await fixture.service.approve(id, person.id, await person.sign(document), person.voter);
  }
}

describe('an approver frozen by ID', () => {
  // An approver with only a passkey has no SPIFFE ID to freeze.
  beforeEach(() => {
    const [alice] = fixture.people;
    fixture.approvers.set('alice', { ...alice.approver, spiffeId: undefined });
    fixture.reload();
  });

  it('does not count towards the quorum at the time of use', async () => {
    const id = await ask();
    await approve(id, 0, 1);
    fixture.frozen.add('alice');
    expect((await refusalOf(fixture.service.take(approvalRequirement()))).message).toContain('1 of 2');
    fixture.frozen.clear();
    expect((await fixture.service.take(approvalRequirement())).id).toBe(id);
  });

  it('cannot vote', async () => {
    const id = await ask();
    fixture.frozen.add('alice');
    expect((await refusalOf(approve(id, 0))).reason).toBe('POLICY_DENIED');
  });

  it('is not recognised as an approver when authenticating with their SPIFFE ID', () => {
    const { spiffeId } = fixture.people[1].approver;
    expect(fixture.service.approverOf(spiffeId!)).toBe('bob');
    fixture.frozen.add('bob');
    expect(fixture.service.approverOf(spiffeId!)).toBeUndefined();
  });
});

it("requestApproval() is idempotent and reports the approval's status without consuming it", async () => {
  const asked = await fixture.service.requestApproval(approvalRequirement());
  expect(asked.isApproved).toBe(false);
  await approve(asked.id, 0, 1);
  for (let i = 0; i < 2; i++)
    expect(await fixture.service.requestApproval(approvalRequirement())).toEqual({
      id: asked.id,
      isApproved: true,
    });
  fixture.frozen.add('alice');
  expect((await fixture.service.requestApproval(approvalRequirement())).isApproved).toBe(false);
  fixture.frozen.clear();
  expect((await fixture.service.take(approvalRequirement())).id).toBe(asked.id);
});

it('the audit record of an approved key use cites only the earliest votes needed for the quorum', async () => {
  const id = await ask();
  await approve(id, 0, 1, 2);
  const use = await fixture.service.take(approvalRequirement());
  expect(use.votes).toEqual([1, 2]);
  expect(use.record).toMatchObject({ votes: [1, 2] });
});
