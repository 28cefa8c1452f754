// @module-tag heavy

import { describe, expect, it } from 'vitest';
import { ANNA, BEN, DAN, file, load, person, warnings } from '../../test/fakes/approvals/quorum-policy.ts';
import { id, ruleOf, withTenants } from '../../test/fakes/policy/tenant-policy.ts';

const PEOPLE = {
  approvers: [person('anna', ANNA), person('ben', BEN)],
  groups: { security: ['anna'], engineering: ['ben'] },
};
const LIMITS = { shared: { max: 10, per: '1d', by: 'key' }, other: { max: 20, per: '1d', by: 'key' } };
const quorum = (of: string | string[], more = {}) => ({
  quorum: { approvals: 1, of, within: '1h', ...more },
});
const all = (...groups: string[]) => ({
  quorum: { all: groups.map((of) => ({ approvals: 1, of })), within: '1h' },
});
const limit = (by: string) => ({ limits: [{ max: 10, per: '1d', by }] });
const ELSEWHERE = { workloads: [id('other')] };
const check = (terms: readonly object[]): string[] => {
  const rules = terms.map((more, i) => ruleOf('app', { id: `r${i}`, ...more }));
  const found = warnings(file({ ...PEOPLE, limits: LIMITS, rules }));
  return found.filter((text) => /different quorums|separate/.test(text));
};

describe('rules with different quorums', () => {
  it.each([
    ['groups', quorum('security'), quorum('engineering')],
    ['counts', quorum(['security', 'engineering']), quorum(['security', 'engineering'], { approvals: 2 })],
    ['seats', all('security', 'engineering'), quorum(['security', 'engineering'], { approvals: 2 })],
    ['emergency groups', quorum('security', { emergency: true }), quorum('engineering', { emergency: true })],
    ['groups, under a wildcard', quorum('security'), { ...quorum('engineering'), keys: ['app/*'] }],
  ])('get a warning for different %s', (_, ...terms) => {
    expect(check(terms)).toEqual([
      expect.stringMatching(/`r0` and `r1` .* only one rule.* `quorum.any` .* `quorum.all`/),
    ]);
  });

  it.each([
    ['the same votes', quorum(['security', 'engineering']), quorum(['engineering', 'security'], { uses: 2 })],
    ['the same seats', all('security', 'engineering'), all('engineering', 'security')],
    [
      'an emergency rule beside the ordinary one',
      quorum('security'),
      quorum('engineering', { emergency: true }),
    ],
    ['other workloads', quorum('security'), { ...quorum('engineering'), ...ELSEWHERE }],
    ['other keys', quorum('security'), { ...quorum('engineering'), keys: ['app/other'] }],
    [
      'one rule that succeeds the other',
      { ...quorum('security'), 'not-after': '2030-01-01T00:00:00Z' },
      { ...quorum('engineering'), 'not-before': '2030-01-01T00:00:00Z' },
    ],
  ])('get none for %s', (_, ...terms) => {
    expect(check(terms)).toEqual([]);
  });
});

describe('rules that limit one key', () => {
  it.each([
    ['by key, for different workloads', limit('key'), { ...limit('key'), ...ELSEWHERE }],
    ['by rule, under a wildcard', limit('rule'), { ...limit('rule'), ...ELSEWHERE, keys: ['app/**'] }],
    ['by workload, for the same workload', limit('workload'), limit('workload')],
    ['under different names', { limits: ['shared'] }, { limits: ['other'], ...ELSEWHERE }],
  ])('get a warning if they count %s', (_, ...terms) => {
    expect(check(terms)).toEqual([expect.stringMatching(/`r0` and `r1` each limit .* named limit/)]);
  });

  it.each([
    ['one named limit', { limits: ['shared'] }, { limits: ['other', 'shared', ...limit('rule').limits] }],
    ['quotas of different workloads', limit('workload'), { ...limit('workload-and-key'), ...ELSEWHERE }],
    ['different operations', limit('key'), { ...limit('key'), operations: ['verify'] }],
    ['different keys', limit('key'), { ...limit('key'), keys: ['app/other'] }],
    ['an emergency rule', limit('key'), { ...limit('key'), ...quorum('security', { emergency: true }) }],
    ['a dry run', limit('key'), { ...limit('key'), mode: 'observe', until: '2026-11-24T00:00:00Z' }],
  ])('get none for %s', (_, ...terms) => {
    expect(check(terms)).toEqual([]);
  });
});

it('compares all of 3,000 rules that share a key, a workload or a limit', () => {
  const terms = Array.from({ length: 600 }, (_, i) => [
    { workloads: [id(`a${i}`)], limits: ['shared'] },
    { workloads: [id(`b${i}`)], ...limit('workload') },
    { keys: [`c${i}/*`], workloads: [id(`c${i}/*`)], ...limit('key'), ...quorum('security') },
    { keys: [`d/${i}`], ...limit('key') },
    { keys: ['e'], when: `request.bytes == ${i}`, limits: ['other'], ...quorum('security') },
  ]).flat();
  expect(check([...terms, { keys: ['c599/x'], ...limit('key') }])).toEqual([
    expect.stringContaining('`r2997` and `r3000` each limit'),
  ]);
});

it("names no rule of another file in a tenant's warnings", () => {
  const shop = {
    approvers: [person('shop.dan', DAN)],
    groups: { 'shop.leads': ['shop.dan'] },
    rules: [ruleOf('shop', { ...limit('key'), ...quorum('shop.leads') })],
  };
  const rules = [ruleOf('shop', { id: 'everywhere', keys: ['**'], ...limit('key'), ...quorum('security') })];
  const bank = { rules: [ruleOf('bank', limit('key'))] };
  const loaded = load(withTenants({ platform: { ...PEOPLE, rules }, shop, bank }));
  expect(loaded.issues).toEqual([]);
  expect(loaded.warnings.filter(({ message }) => message.includes('everywhere'))).toMatchObject([
    { file: 'p.yaml', message: expect.stringContaining('different quorums') },
  ]);
});
