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

/** Of lists of rules, or of other parts. */
function gain(before: object, after: object): string | undefined {
  const [old, next] = [before, after].map((parts) => {
    const document = { version: 1, ...PEOPLE, ...(Array.isArray(parts) ? { rules: parts } : parts) };
    const text = readPolicyText(new TextEncoder().encode(JSON.stringify(document)));
    expect(text.loaded.issues).toEqual([]);
    return text;
  });
  return possibleGain(old!, next!);
}

it.each<[string, object, object, string]>([
  ['an allow rule less', [rule()], [], 'is new'],
  ['a deny rule more', [rule()], [rule(), deny()], 'may deny less'],
  ['a deny rule about more', [deny()], [deny({ keys: ['k/*'] })], 'may deny less'],
  ['an allow rule that denies', [rule()], [rule({ effect: 'deny' })], 'is new'],
  ['fewer workloads', [rule()], [rule({ workloads: ['spiffe://example.org/w/a'] })], 'matches more requests'],
  ['fewer keys', [rule()], [rule({ keys: ['k/a/*'] })], 'matches more requests'],
  ['fewer operations', [rule()], [rule({ operations: ['verify'] })], 'matches more requests'],
  ['fewer algorithms', [rule()], [rule({ algorithms: ['ES256'] })], 'matches more requests'],
  ['a first condition', [rule()], [rule({ when: 'request.bytes < 9' })], '`when` of the rule `a`'],
  ['a lower limit', [limit(9)], [limit(8)], '`limits` of the rule `a`'],
  ['a role less', role(['Audit.*']), {}, 'the role `r`'],
  ['fewer methods', role(['Audit.*']), role(['Audit.Query']), 'the role `r`'],
  ['fewer members', role(['Audit.*']), role(['Audit.*'], ['spiffe://example.org/human/a']), 'the role `r`'],
])('nobody gains by %s, and somebody may by the way back', (_what, before, after, words) => {
  expect(gain(before, after)).toBeUndefined();
  expect(gain(after, before)).toContain(words);
});

it('nobody gains by words for people, another order, or less typed signing where nobody signs bare bytes', () => {
  expect(gain([rule(), deny()], [deny({ description: 'INC-1' }), rule()])).toBeUndefined();
  expect(gain([jwt(), rule({ keys: ['other'] })], [rule({ keys: ['other'] })])).toBeUndefined();
  expect(gain([jwt(), jwt({ id: 'k' }), rule()], [jwt(), rule()])).toBeUndefined();
});

it.each<[string, object, object, string]>([
  ['a key that signs bare bytes again', [jwt(), rule()], [rule()], 'may allow raw signing'],
  [
    'a guard that is out of the way',
    [jwt({ guards }), jwt({ id: 'k' })],
    [jwt({ id: 'k' })],
    '`k` may allow',
  ],
  [
    'other people being asked',
    [rule(asks), rule({ id: 'b', ...asks })],
    [rule({ id: 'b', ...asks })],
    '`b` may allow',
  ],
  [
    'another rule deciding, which allows other regions',
    [rule(), rule({ id: 'b', 'other-regions': ['us'] })],
    [rule({ when: 'request.bytes < 9' }), rule({ id: 'b', 'other-regions': ['us'] })],
    '`b` may allow',
  ],
  ['a counter that begins anew', [limit(9)], [limit(8, '2h')], '`limits`'],
  [
    'another condition',
    [rule({ when: 'request.bytes < 9' })],
    [rule({ when: 'request.bytes < 8' })],
    '`when`',
  ],
  ['a deny rule with a condition', [deny()], [deny({ when: 'request.bytes < 9' })], 'may deny less'],
  ['acting for others', [rule()], [rule({ subjects: ['spiffe://example.org/u/*'] })], '`subjects`'],
  ['any other part', {}, { clock: { maxDoubt: '2s' } }, '`clock` changes'],
])('somebody may gain by %s', (_what, before, after, words) => {
  expect(gain(before, after)).toContain(words);
});
