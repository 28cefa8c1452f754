import { expect, it } from 'vitest';
import { diffPolicyTexts } from '../../../policy/diff/diff.ts';
import { gainsOf } from '../../../policy/diff/gains.ts';
import { readPolicyText } from '../../../policy/load/policy-text.ts';
import { file } from '../../../test/fakes/approvals/quorum-policy.ts';
import { fields } from './output.ts';
import { gainsField, gainsFieldIfAny } from './policy-gains.ts';

it('reports an incomplete search instead of saying that nobody gains', () => {
  const rule = { id: 'a', workloads: ['spiffe://example.org/a'], keys: ['k'], operations: ['sign'] };
  const compared = diffPolicyTexts(readPolicyText(file({})), readPolicyText(file({ rules: [rule] })), 0);
  if (!compared.ok) throw new Error('a policy is invalid');
  for (const field of [gainsField, gainsFieldIfAny])
    expect(fields([field(gainsOf(compared.diff))])).toMatch(/^gains: incomplete: .*assume gains.*\n$/);
});

it('claims nothing for a broker that does not report gains', () => {
  expect(fields([gainsFieldIfAny(null)])).toBe('');
});
