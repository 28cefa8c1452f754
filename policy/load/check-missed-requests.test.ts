import { expect, it } from 'vitest';
import { file, refusals, warnings } from '../../test/fakes/approvals/quorum-policy.ts';

const PLAIN = {
  id: 'plain',
  workloads: ['spiffe://example.org/ci/*'],
  keys: ['app/*'],
  operations: ['sign'],
};
const LIMITED = { ...PLAIN, id: 'limited', limits: [{ max: 5, per: '1h', by: 'key' }] };
const DENY = { ...PLAIN, id: 'no', effect: 'deny', operations: ['all'], keys: ['app/old'] };
const MISSPELT = { workloads: ['spiffe://exmaple.org/ci/release'] };
const SERVED = { trustDomains: ['example.org', 'partner.org'] };
const policy = (...rules: object[]) => file({ rules });

it.each([
  [{ ...DENY, ...MISSPELT }],
  [{ ...DENY, workloads: ['spiffe://example.org/x', ...MISSPELT.workloads] }],
  [{ ...LIMITED, ...MISSPELT }],
])('refuses a restriction on a misspelt trust domain: %j', (rule) => {
  expect(refusals(policy(PLAIN, rule), SERVED)).toContain(
    'restricts nobody in `exmaple.org`: change that trust domain to example.org or partner.org',
  );
  expect(refusals(policy(PLAIN, rule), { ...SERVED, isInForce: true })).toBe('');
});

it('accepts the rules for a partner before the broker serves it', () => {
  const partner = { workloads: ['spiffe://next.org/ci/*'] };
  expect(refusals(policy({ ...PLAIN, ...partner }, { ...DENY, ...partner }), SERVED)).toBe('');
  expect(refusals(policy(PLAIN, { ...LIMITED, workloads: ['spiffe://next.org/web'] }), SERVED)).toBe('');
  expect(refusals(policy(PLAIN, { ...DENY, workloads: ['spiffe://partner.org/**'] }), SERVED)).toBe('');
});

it('refuses a limit that its algorithms keep from one of its operations', () => {
  const rule = { ...LIMITED, operations: ['sign', 'mac'], algorithms: ['ES256'] };
  expect(refusals(policy(rule))).toContain('the terms of the rule `limited` never apply to mac');
  expect(warnings(policy({ ...rule, algorithms: ['ES256', 'HS256'] }))).toEqual([]);
});

it('warns of each key of a restriction that does not exist yet, and accepts the policy', () => {
  const keys = ['app/old', 'app/odl'];
  for (const rule of [DENY, LIMITED]) {
    expect(warnings(policy({ ...rule, keys }), { knownKeys: ['app/old'] })).toEqual([
      expect.stringContaining(`\`app/odl\` in the rule \`${rule.id}\` matches no existing key`),
    ]);
  }
});

it.each([
  { when: 'request.bytes < 100' },
  { proof: 'required' },
  { networks: ['10.0.0.0/8'] },
  { context: { require: ['ticket'] } },
  { 'not-after': '2030-01-01T00:00:00Z' },
])('refuses %j if an unconditional rule allows the same requests', (terms) => {
  const narrow = { ...PLAIN, id: 'narrow', keys: ['app/one'], ...terms };
  expect(refusals(policy(PLAIN, narrow))).toMatch(
    /`narrow` has no effect: .* from `plain`, or delete `narrow`/,
  );
  expect(refusals(policy(PLAIN, narrow), { isInForce: true })).toBe('');
  expect(warnings(policy({ ...PLAIN, keys: ['app/two'] }, narrow))).toEqual([]);
});

it('accepts a rule for delegated requests beside an unconditional one', () => {
  expect(
    warnings(policy(PLAIN, { ...PLAIN, id: 'acts', subjects: ['spiffe://example.org/people/*'] })),
  ).toEqual([]);
});
