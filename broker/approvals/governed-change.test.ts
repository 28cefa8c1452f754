import { expect, it, vi } from 'vitest';
import { approvalRequirement } from '../../test/fakes/approvals/approval-fixture.ts';
import { People } from '../../test/fakes/approvals/approvers.ts';
import { Failure } from '../common/errors/failure.ts';
import { withApproval } from './governed-change.ts';

const requirement = approvalRequirement();

it.each([
  ['releases', 'a refusal', new Failure('CONFLICT', 'refused'), false],
  ['spends', 'an unknown outcome', new Failure('STATE_UNAVAILABLE', 'lost', { performed: 'unknown' }), false],
  ['spends', 'an unexpected error', new Error('disk'), false],
  ['releases', 'any error of an atomic change', new Error('disk'), true],
])('%s the approval after %s', async (outcome, _what, error, isAtomic) => {
  const approvals = new People();
  approvals.approve(requirement);
  const governed = { approvals, requirement, isAtomic, recheck: () => undefined };
  await expect(withApproval(governed, () => Promise.reject(error))).rejects.toBe(error);
  expect(approvals.left).toBe(outcome === 'releases' ? 1 : 0);
});

it('asks no approver on behalf of a requester that has lost its access', async () => {
  const approvals = new People();
  const recheck = () => {
    throw new Failure('CREDENTIAL_FROZEN', 'frozen');
  };
  await expect(withApproval({ approvals, requirement, recheck }, vi.fn())).rejects.toThrow('frozen');
  expect(approvals.asked).toEqual([]);
});
