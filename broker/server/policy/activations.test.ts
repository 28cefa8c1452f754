import { expect, it } from 'vitest';
import type { PolicySet } from '../../../policy/decision.ts';
import { formatEntry } from '../../../test/fakes/audit/entry-text.ts';
import type { ApprovalUse } from '../../approvals/request/approval-requirement.ts';
import { parseEntry } from '../../audit/entry/entry-format.ts';
import { activationEntry } from './activations.ts';

const HASH = `sha256:${'ab'.repeat(32)}`;
const governed = { hash: HASH, ruleCount: 1, governance: {} } as unknown as PolicySet;
const place = { leaf: 0, time: '2026-11-21T07:00:00.000Z', salt: 'AAAA', seq: 0, prev: '' };

function approvalBy(people: number): ApprovalUse {
  const votes = Array.from({ length: people }, (_, i) => 1_000_000_000 + i);
  return {
    id: 'a',
    votes,
    use: 1,
    isEmergency: false,
    record: { id: 'a', votes, signatures: votes.map(() => 'A'.repeat(43)) },
    rejectionReason: () => undefined,
    keep: () => undefined,
    release: async () => undefined,
  };
}

const logged = (differences: readonly string[], approval?: ApprovalUse) =>
  parseEntry(
    Buffer.from(
      formatEntry(
        activationEntry({ before: HASH, policy: governed, differences, by: 'spiffe://a/b', approval }),
        place,
      ),
    ),
  ).detail;

it.each([
  ['escaped control characters', ['\u0001'.repeat(4096)]],
  ['three-byte characters', Array.from({ length: 100 }, () => '\u20ac'.repeat(40))],
  ['thousands of lines', Array.from({ length: 5000 }, () => 'rule r added')],
])(
  "a policy activation's audit entry keeps the approval and the `governed` flag when it truncates a policy diff with %s",
  (_what, differences) => {
    const detail = logged(differences, approvalBy(300));
    expect(detail).toMatchObject({ after: HASH, governed: true, approval: { id: 'a' } });
    const shown = (detail?.['differences'] as readonly string[] | undefined)?.length ?? 0;
    expect(detail?.['furtherDifferences']).toBe(differences.length - shown);
  },
);

it('rejects a policy activation whose approval signatures do not fit in one audit entry', () => {
  expect(() => logged([], approvalBy(1000))).toThrow('does not fit');
});
