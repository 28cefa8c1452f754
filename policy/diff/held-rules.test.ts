import { expect, it } from 'vitest';
import { ANNA, person } from '../../test/fakes/approvals/quorum-policy.ts';
import { ruleOf, withTenants } from '../../test/fakes/policy/tenant-policy.ts';
import { readPolicyText } from '../load/policy-text.ts';
import { diffPolicyTexts } from './diff.ts';
import { diffLines } from './format-diff.ts';
import { possibleGain } from './restrictive-change.ts';

const limit = (max: number) => ({ limits: [{ max, per: '1h', by: 'key' }] });
const VOTES = { quorum: { approvals: 1, of: 'security', within: '1h' } };
const SMALL = { when: 'request.bytes < 10' };
const LARGER = { when: 'request.bytes < 100' };
const TRIAL = { id: 'trial', mode: 'observe', until: '2026-12-01T00:00:00Z' };

type Rules = readonly [platform: object[], shop?: object[]];

function policy([platform, shop = []]: Rules) {
  const rules = platform.map((terms) => ruleOf('shop', { id: 'main', ...terms }));
  return readPolicyText(
    withTenants({
      platform: { approvers: [person('anna', ANNA)], groups: { security: ['anna'] }, rules },
      shop: { rules: shop.map((terms) => ruleOf('shop', terms)) },
    }),
  );
}

function diff(before: Rules, after: Rules): string {
  const result = diffPolicyTexts(policy(before), policy(after));
  if (!result.ok) throw new Error(result.issues[0]?.message);
  return diffLines(result.diff).join('\n');
}

it.each<[string, Rules, Rules]>([
  ["the platform's rule goes", [[VOTES], [{}]], [[], [{}]]],
  ["the platform's rule covers less", [[VOTES], [{}]], [[{ ...VOTES, ...SMALL }], [{}]]],
  [
    "the platform names the tenant's rule",
    [[VOTES], [{}]],
    [[{ ...VOTES, alternatives: ['shop.signs'] }], [{}]],
  ],
  ["the tenant's rule goes", [[{}], [limit(1)]], [[{}], []]],
  ["the tenant's limit rises", [[VOTES], [limit(1)]], [[VOTES], [limit(2)]]],
  ['the rule beside a dry run goes', [[SMALL, { ...TRIAL, ...SMALL }]], [[{ ...TRIAL, ...SMALL }]]],
  [
    'a wider dry run beside a rule is enforced',
    [[SMALL, { ...TRIAL, ...LARGER }]],
    [[SMALL, { id: 'trial', ...LARGER }]],
  ],
  ['a dry run with a limit goes', [[{}, { ...TRIAL, ...limit(1) }]], [[{}]]],
])('finds a gain if %s', (_name, before, after) => {
  expect(diff(before, after)).toContain('gains wider sign');
  expect(possibleGain(policy(before), policy(after))).toBeDefined();
});

it("says that a freed tenant's rule needs no approval", () => {
  expect(diff([[VOTES], [{}]], [[], [{}]])).toContain('without approval');
});

it.each<[string, Rules, Rules]>([
  ["a tenant adds a rule that the platform's covers", [[VOTES]], [[VOTES], [{}]]],
  ['a tenant adds a limit', [[VOTES]], [[VOTES], [limit(1)]]],
  ['a stricter dry run joins a rule', [[{}]], [[{}, { ...TRIAL, ...SMALL }]]],
])('finds no gain if %s', (_name, before, after) => {
  expect(diff(before, after)).not.toMatch(/gains (wider )?sign|without conditions/);
});

it("counts a lower limit of the platform as restrictive, also over a tenant's rule", () => {
  const [before, after]: Rules[] = [2, 1].map((max) => [[limit(max)], [{}]]);
  expect(diff(before, after)).not.toMatch(/gains (wider )?sign/);
  expect(possibleGain(policy(before), policy(after))).toBeUndefined();
});

it("finds a gain if the platform's rule for `decrypt` no longer holds a tenant's for `decrypt-raw`", () => {
  const raw = [{ operations: ['decrypt-raw'] }];
  const before: Rules = [[{ operations: ['decrypt'], ...limit(5) }], raw];
  expect(diff(before, [[], raw])).toContain(
    'the change to the rule main may allow spiffe://example.org/shop/api more',
  );
  expect(possibleGain(policy(before), policy([[], raw]))).toContain('`shop.signs` may allow');
});

const RAW = { id: 'raw', operations: ['decrypt-raw'] };
const DECRYPTS = { operations: ['decrypt'], ...limit(5) };

it.each<[string, Rules, Rules]>([
  ['goes', [[{ ...DECRYPTS, ...TRIAL }, RAW]], [[RAW]]],
  ['goes, and the other is renamed', [[{ ...DECRYPTS, ...TRIAL }, RAW]], [[{ ...RAW, id: 'new' }]]],
  [
    'names the other as an alternative',
    [[{ ...DECRYPTS, ...TRIAL }, RAW]],
    [[{ ...DECRYPTS, id: 'trial', alternatives: ['raw'] }, RAW]],
  ],
  [
    "names a tenant's as an alternative",
    [[DECRYPTS], [{ operations: ['decrypt-raw'] }]],
    [[{ ...DECRYPTS, alternatives: ['shop.signs'] }], [{ operations: ['decrypt-raw'] }]],
  ],
])('says who gains `decrypt-raw` if the rule for `decrypt` that held it %s', (_name, before, after) => {
  expect(diff(before, after)).toMatch(/gains wider decrypt-raw with .*: the change to the terms of rule /);
});

it('finds no gain if a rule for `decrypt` still holds a renamed one for `decrypt-raw`', () => {
  const rules = (id: string): Rules => [[DECRYPTS], [{ ...RAW, id }]];
  expect(diff(rules('shop.a'), rules('shop.b'))).not.toMatch(/may gain|gains wider/);
});

it('finds a gain if a rule with more regions comes to hold the rule that preceded it', () => {
  const abroad = { id: 'trial', ...limit(5), 'other-regions': ['*'] };
  const named = { ...abroad, alternatives: ['main'] };
  expect(diff([[{}, named]], [[{}, { ...abroad, ...TRIAL }]])).toContain('(other-regions)');
});
