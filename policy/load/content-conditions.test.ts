import { expect, it } from 'vitest';
import { file, refusals } from '../../test/fakes/approvals/quorum-policy.ts';
import { ruleOf } from '../../test/fakes/policy/tenant-policy.ts';

const LARGE = { when: 'request.jwt.amount > 10000' };
const DECRYPT = { operations: ['decrypt'] };
const audiences = (...names: string[]) => ({ jwt: { audiences: names } });
const NOT_BANK = { when: '!("bank" in request.jwt.aud)' };

it.each([
  ['apart', LARGE, { when: '!has(request.jwt.amount)' }],
  ['apart', LARGE, { when: '!has(request.jwt.amount) || request.jwt.amount <= 10000' }],
  [
    'apart',
    { ...DECRYPT, when: 'request.encryption["customer"] != "acme"' },
    { ...DECRYPT, when: '!has(request.encryption)' },
  ],
  ['overlapping', LARGE, { when: 'has(request.jwt.amount)' }],
  ['overlapping', LARGE, { when: '!has(request.jwt.am)' }],
  [
    'overlapping',
    { when: `${LARGE.when} || request.jwt.urgent == true` },
    { when: '!has(request.jwt.amount)' },
  ],
  ['overlapping', { when: '!has(request.jwt.a.b)' }, { when: '!has(request.jwt.a)' }],
  ['apart', audiences('bank'), NOT_BANK],
  ['apart', audiences('bank', 'tax'), { when: `${NOT_BANK.when} && !("tax" in request.jwt.aud)` }],
  ['overlapping', audiences('bank', 'tax'), NOT_BANK],
  ['overlapping', audiences('bank*'), { when: '!("bank*" in request.jwt.aud)' }],
])('finds rules %s that have %j and %j', (expected, strict, other) => {
  const terms = [{ id: 'strict', limits: [{ max: 5, per: '1h', by: 'key' }], ...strict }, other];
  const rules = terms.map((more) => ruleOf('shop', { id: 'other', operations: ['sign-jwt'], ...more }));
  expect(refusals(file({ rules }))).toMatch(expected === 'apart' ? /^$/ : /requests of the rule `strict`/);
});
