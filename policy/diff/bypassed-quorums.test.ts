import { describe, expect, it } from 'vitest';
import { approver, id, textOf } from '../../test/fakes/policy/policy-requests.ts';
import { diffPolicies } from './diff.ts';
import { diffLines } from './format-diff.ts';
import { loggedGains } from './logged-lines.ts';

const votes = (approvals: number, of: unknown = 'security', more = {}) => ({
  approvals,
  of,
  within: '1h',
  ...more,
});
const rule = (name: string, more = {}) => ({
  id: name,
  workloads: [id('job')],
  keys: ['k/pay'],
  operations: ['sign'],
  ...more,
});
const other = (more = {}) => rule('other', { workloads: [id('other')], ...more });
const PAY = rule('pay', { quorum: votes(2) });
const PEOPLE = {
  approvers: ['anna', 'ben', 'cleo'].map((name, i) => approver(name, i)),
  groups: { security: ['anna', 'ben'], own: ['cleo'] },
};
const policyOf = (rules: object[]) => textOf({ ...PEOPLE, rules });

function diffOf(before: string, after: string) {
  const result = diffPolicies(Buffer.from(before), Buffer.from(after));
  if (!result.ok) throw new Error(JSON.stringify(result.issues));
  return result.diff;
}

describe('a rule that uses a guarded key with fewer votes', () => {
  it.each([
    ['is renamed and needs one vote less', [rule('new', { quorum: votes(1) })]],
    ['is renamed and takes another group', [rule('new', { quorum: votes(2, ['security', 'own']) })]],
    ['is renamed and hides the content', [rule('new', { quorum: votes(2, 'security', { blind: true }) })]],
    ['is renamed into a grant', [rule('new', { quorum: votes(2, 'security', { covers: 'rule', uses: 9 }) })]],
    ['is for emergencies', [PAY, rule('new', { emergency: true, quorum: votes(1, 'own') })]],
    ['is for another workload', [PAY, other()]],
    ['is for another workload and every key', [PAY, other({ keys: ['**'] })]],
    ['is for another workload and its own voters', [PAY, other({ quorum: votes(1, 'own') })]],
    ['replaces the guarded rule with another workload', [other()]],
  ])('is dangerous if it %s, also as read from the audit log', (_how, rules) => {
    const diff = diffOf(policyOf([PAY]), policyOf(rules));
    const { rank, text } = diff.gains[0];
    expect(rank).toBe('weaker control');
    expect(text).toMatch(/ sign with k\/pay without the votes that the rule pay requires$/);
    expect(loggedGains(diffLines(diff))[0]).toEqual({ rank, text });
  });

  it.each([
    ['is only renamed', [PAY], [{ ...PAY, id: 'new' }]],
    ['needs the same votes', [PAY], [PAY, other({ quorum: votes(2) })]],
    ['is for another key', [PAY], [PAY, other({ keys: ['k/other'] })]],
    ['is for another operation', [PAY], [PAY, other({ operations: ['encrypt'] })]],
    ['already did so', [PAY, other()], [PAY, other({ workloads: [id('other'), id('third')] })]],
  ])('is not dangerous if it %s', (_how, before, after) => {
    const { gains } = diffOf(policyOf(before), policyOf(after));
    expect(gains.filter(({ rank }) => rank !== 'wider access')).toEqual([]);
  });

  it("tells a tenant nothing of the platform's quorums", () => {
    const tenants = [{ id: 'shop', owners: [id('owner')], workloads: [id('shop/*')] }];
    const platform = textOf({ ...PEOPLE, tenants, rules: [{ ...PAY, keys: ['shop/1'] }] });
    const withFile = (rules: object[]) => `${platform}\n--- # tenant shop\n${textOf({ rules })}\n`;
    const own = rule('shop.api', { workloads: [id('shop/api')], keys: ['shop/1'] });
    expect(diffLines(diffOf(withFile([]), withFile([own]))).join()).not.toContain('pay');
  });
});
