import { expect, it, vi } from 'vitest';
import { proposalText, proposeInCluster } from './proposal.ts';

const page =
  (uses, more = {}) =>
  async () => ({ entries: Array(uses), continueBefore: 0, ...more });

it.each([
  ['waives the traffic minimum without governance', false, page(100), true],
  ['asks approvers to waive the minimum in a quiet cluster', true, page(99), true],
  ['keeps the minimum in a busy cluster', true, page(100), false],
  ['keeps the minimum if the caller sees part of the log', true, page(0, { scoped: true }), false],
  ['keeps the minimum if the search is incomplete', true, page(0, { continueBefore: 7 }), false],
  ['keeps the minimum if the log is unreadable', true, () => Promise.reject(new Error('denied')), false],
])('a generated proposal %s', async (_, isGoverned, audit, isWaived) => {
  const admin = vi
    .fn()
    .mockResolvedValue({ policyHash: 'sha256:ab', possibleGain: 'a rule', differences: [], weakened: [] });
  const proposal = await proposeInCluster(
    { admin, audit },
    { content: Buffer.alloc(0), reason: 'add' },
    isGoverned,
  );
  expect(proposalText(proposal).includes('--min-requests 0')).toBe(isWaived);
  expect(admin.mock.calls[0][1].atOnce === true).toBe(isWaived);
});
