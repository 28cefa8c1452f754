import { expect, it } from 'vitest';
import { policyOf, QUORUM } from '../../test/fakes/approvals/quorum-policy.ts';
import { readPolicyText } from '../load/policy-text.ts';
import { weakenedQuorums } from './weakened-quorums.ts';

it('names a quorum that needs fewer votes, and none that needs more', () => {
  const two = readPolicyText(policyOf(QUORUM));
  const one = readPolicyText(policyOf({ ...QUORUM, approvals: 1 }));
  expect(weakenedQuorums(two, one).map(({ rule }) => rule)).toEqual(['settles']);
  expect(weakenedQuorums(one, two)).toEqual([]);
});
