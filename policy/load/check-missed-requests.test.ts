import { describe, expect, it } from 'vitest';
import { file, refusals, warnings } from '../../test/fakes/approvals/quorum-policy.ts';
import { ruleOf, withTenants } from '../../test/fakes/policy/tenant-policy.ts';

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

describe('a restriction on a key that does not exist', () => {
  const knownKeys = ['app/settlement', 'app/jwt', 'app/k1', 'other/release'];

  it.each([
    ['app/setlement', 'app/settlement'],
    ['app/settlements', 'app/settlement'],
    ['app/jtw', 'app/jwt'],
    ['apps/jwt', 'app/jwt'],
    ['pap/*', 'app/*'],
  ])('is refused if %s is a slip for %s, which another rule allows', (written, meant) => {
    for (const rule of [DENY, LIMITED]) {
      const bytes = policy(PLAIN, { ...rule, keys: ['elsewhere/k', written] });
      expect(refusals(bytes, { knownKeys })).toContain(`write \`${meant}\``);
      expect(refusals(bytes, { knownKeys, isInForce: true })).toBe('');
      expect(refusals(bytes, { knownKeys: [...knownKeys, written.replace('*', 'k')] })).not.toContain(
        'write `',
      );
    }
  });

  it.each(['app/jws', 'app/k2', 'app/k12', 'app/settlement2', 'app/new', 'other/relaese'])(
    'may precede the creation of %s',
    (key) => {
      expect(refusals(policy(PLAIN, { ...DENY, keys: [key] }), { knownKeys })).toBe('');
    },
  );

  it('is accepted if the rule has the similar key too, or other workloads', () => {
    const both = { ...DENY, keys: ['app/jwt', 'app/jwts'] };
    const elsewhere = { ...DENY, id: 'web', keys: ['app/jwts'], workloads: ['spiffe://example.org/web'] };
    expect(refusals(policy(PLAIN, both, elsewhere), { knownKeys })).toBe('');
  });
});

it('refuses a rule with conditions if too many plain rules overlap to tell whether one voids them', () => {
  const many = (more: object) =>
    Array.from({ length: 500 }, (_, i) => ({ ...PLAIN, ...more, id: `${more.id}${i}` }));
  const plain = many({ id: 'plain' });
  const conditional = many({ id: 'if', operations: ['sign', 'mac'], when: 'request.bytes < 9' });
  expect(refusals(policy(...plain, ...conditional))).toContain(
    'cannot prove that the conditions of the rule `if4',
  );
  expect(refusals(policy(...plain, conditional[0]))).toBe('');
});

it("says of a rule beside another file's only what is true, and hides the platform's ids", () => {
  const limits = [{ max: 5, per: '1h', by: 'key' }];
  const warningsOf = (platform: object, shop: object) =>
    warnings(
      withTenants({
        platform: { rules: [ruleOf('shop', { id: 'hidden', ...platform })] },
        shop: { rules: [ruleOf('shop', shop)] },
      }),
    );
  expect(warningsOf({ limits }, {})).toEqual([]);
  expect(warningsOf({}, { limits })).toEqual([]);
  expect(warningsOf({}, { when: 'request.bytes < 9' })).toEqual([
    expect.stringContaining('`shop.signs` has no effect: a rule of the platform allows'),
  ]);
});
