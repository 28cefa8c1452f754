import { expect, it } from 'vitest';
import { readPolicyText } from '../load/policy-text.ts';
import { possibleGain } from './restrictive-change.ts';

const JWK = '{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}';
const PEOPLE = {
  approvers: [{ id: 'anna', keys: [{ method: 'jws', publicKey: JWK }] }],
  groups: { all: ['anna'] },
};
const rule = (more: object = {}) => ({
  id: 'a',
  workloads: ['spiffe://example.org/w/*'],
  keys: ['k/**'],
  operations: ['sign', 'verify'],
  ...more,
});
const deny = (more: object = {}) => rule({ id: 'd', effect: 'deny', keys: ['k/x'], ...more });
const jwt = (more: object = {}) => rule({ id: 'j', operations: ['sign-jwt'], ...more });
const limit = (max: number, per = '1h') => rule({ limits: [{ max, per, by: 'key' }] });
const role = (methods: string[], members = ['spiffe://example.org/human/*']) => ({
  roles: [{ id: 'r', members, allow: { methods } }],
});
const guards = [{ unique: 'request.jwt.sub' }];
const asks = { operations: ['sign'], quorum: { approvals: 1, of: 'all', within: '1h' } };

/** Compares two policies, each given as a list of rules or as top-level sections. */
function gain(before: object, after: object): string | undefined {
  const [old, next] = [before, after].map((parts) => {
    const document = { version: 1, ...PEOPLE, ...(Array.isArray(parts) ? { rules: parts } : parts) };
    const text = readPolicyText(new TextEncoder().encode(JSON.stringify(document)), { isInForce: true });
    expect(text.loaded.issues).toEqual([]);
    return text;
  });
  return possibleGain(old!, next!);
}

it.each<[string, object, object, string]>([
  ['removing an allow rule', [rule()], [], 'is new'],
  ['adding a deny rule', [rule()], [rule(), deny()], 'may deny less'],
  ['widening a deny rule', [deny()], [deny({ keys: ['k/*'] })], 'may deny less'],
  ['changing allow to deny', [rule()], [rule({ effect: 'deny' })], 'is new'],
  ['fewer workloads', [rule()], [rule({ workloads: ['spiffe://example.org/w/a'] })], 'matches more requests'],
  ['fewer keys', [rule()], [rule({ keys: ['k/a/*'] })], 'matches more requests'],
  ['fewer operations', [rule()], [rule({ operations: ['verify'] })], 'matches more requests'],
  ['fewer algorithms', [rule()], [rule({ algorithms: ['ES256'] })], 'matches more requests'],
  ['adding a condition', [rule()], [rule({ when: 'request.bytes < 9' })], '`when` of the rule `a`'],
  ['a lower limit', [limit(9)], [limit(8)], '`limits` of the rule `a`'],
  ['removing a role', role(['Audit.*']), {}, 'the role `r`'],
  ['fewer methods', role(['Audit.*']), role(['Audit.Query']), 'the role `r`'],
  ['fewer members', role(['Audit.*']), role(['Audit.*'], ['spiffe://example.org/human/a']), 'the role `r`'],
])(
  'classifies a policy change (%s) as granting no new access, and the reverse change as widening access',
  (_what, before, after, words) => {
    expect(gain(before, after)).toBeUndefined();
    expect(gain(after, before)).toContain(words);
  },
);

it('removing the last typed rule is restrictive only with an unconditional denial of sign for its keys and signers', () => {
  const before = [rule(), jwt({ keys: ['k/x'] })];
  expect(gain(before, [rule(), deny()])).toBeUndefined();
  for (const partial of [
    { keys: ['k/y'] },
    { workloads: ['spiffe://example.org/w/a'] },
    { operations: ['verify'] },
    { algorithms: ['ES256'] },
    { when: 'request.bytes < 9' },
  ])
    expect(gain(before, [rule(), deny(partial)])).toContain('may allow raw signing');
});

it('editing a description, reordering rules or removing a `sign-jwt` rule without enabling raw signing grants no new access', () => {
  expect(gain([rule(), deny()], [deny({ description: 'INC-1' }), rule()])).toBeUndefined();
  expect(gain([jwt(), rule({ keys: ['other'] })], [rule({ keys: ['other'] })])).toBeUndefined();
  expect(gain([jwt(), jwt({ id: 'k' }), rule()], [jwt(), rule()])).toBeUndefined();
});

it.each<[string, object, object, string]>([
  ['re-enabling raw signing', [jwt(), rule()], [rule()], 'may allow raw signing'],
  [
    'removing a guarded rule that overlaps another',
    [jwt({ guards, alternatives: ['k'] }), jwt({ id: 'k' })],
    [jwt({ id: 'k' })],
    '`k` may allow',
  ],
  [
    'falling back to another rule’s quorum',
    [rule(asks), rule({ id: 'b', ...asks })],
    [rule({ id: 'b', ...asks })],
    '`b` may allow',
  ],
  [
    'falling back to a rule that allows other regions',
    [rule(), rule({ id: 'b', 'other-regions': ['us'] })],
    [rule({ when: 'request.bytes < 9' }), rule({ id: 'b', 'other-regions': ['us'] })],
    '`b` may allow',
  ],
  ['a limit change that resets its counter', [limit(9)], [limit(8, '2h')], '`limits`'],
  [
    'changing a condition',
    [rule({ when: 'request.bytes < 9' })],
    [rule({ when: 'request.bytes < 8' })],
    '`when`',
  ],
  ['adding a condition to a deny rule', [deny()], [deny({ when: 'request.bytes < 9' })], 'may deny less'],
  ['adding `subjects`', [rule()], [rule({ subjects: ['spiffe://example.org/u/*'] })], '`subjects`'],
  ['changing another policy section, such as `clock`,', {}, { clock: { maxDoubt: '2s' } }, '`clock` changes'],
])('classifies %s as a policy change that widens access', (_what, before, after, words) => {
  expect(gain(before, after)).toContain(words);
});

it('follows windows and their calendars, in opposite directions for allow and deny rules', () => {
  const windows = (to: string) => ({ windows: [{ zone: 'UTC', to, except: ['c'] }] });
  const policy = (one: object, ...dates: string[]) => ({
    rules: [one],
    calendars: { c: ['01-01', ...dates] },
  });
  for (const [make, words] of [
    [rule, '`windows`'],
    [deny, 'may deny less'],
  ] as const) {
    const wide = policy(make(windows('18:00')));
    for (const narrow of [policy(make(windows('17:00'))), policy(make(windows('18:00')), '12-25')]) {
      const [loose, strict] = make === rule ? [wide, narrow] : [narrow, wide];
      expect(gain(loose, strict)).toBeUndefined();
      expect(gain(strict, loose)).toContain(words);
    }
  }
  expect(gain(policy(deny()), policy(deny(windows('18:00'))))).toContain('may deny less');
  expect(gain(policy(rule(windows('18:00'))), policy(rule()))).toContain('`windows`');
  const keys = [{ id: 'e', keys: ['k/x'], rotation: { every: '30d', ...windows('18:00') } }];
  expect(gain({ ...policy(rule()), keys }, { ...policy(rule(), '12-25'), keys })).toContain(
    'rotation window',
  );
});
