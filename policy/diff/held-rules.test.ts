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
  expect(diff(before, [[], raw])).toContain('somebody may gain by the change to rule main');
  expect(possibleGain(policy(before), policy([[], raw]))).toContain('`shop.signs` may allow');
});
