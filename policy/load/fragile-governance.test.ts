import { expect, it } from 'vitest';
import { ANNA, DAN, file, PEOPLE, sshLine } from '../../test/fakes/approvals/quorum-policy.ts';
import { readActivePolicy, readPolicyChange } from './change.ts';

const groups = { all: ['anna', 'ben', 'cleo'], pair: ['anna', 'ben'], anna: ['anna'], rest: ['ben', 'cleo'] };
const keys = [
  { method: 'jws', publicKey: ANNA },
  { method: 'sshsig', publicKey: sshLine(DAN) },
];
const WITH_SPARE_KEY = { approvers: PEOPLE.with(0, { id: 'anna', spiffeId: 'none', keys }) };
const votes = (approvals: number, of: string) => ({ approvals, of });
const policy = (seats?: object, parts = {}) =>
  file({ approvers: PEOPLE, groups, ...(seats && { governance: { ...seats, within: '1d' } }), ...parts });
const refusals = (before: Uint8Array, after: Uint8Array) =>
  readPolicyChange(after, readActivePolicy(before, {}), {}).loaded.issues.map(({ message }) => message);

it.each([
  ['two of two', policy(), policy(votes(2, 'pair'))],
  ['a seat for one person', policy(), policy({ all: [votes(1, 'anna'), votes(1, 'rest')] })],
  [
    'a method that excludes the spare key',
    policy(),
    policy({ ...votes(1, 'anna'), methods: ['jws'] }, WITH_SPARE_KEY),
  ],
  ['three of three instead of two', policy(votes(2, 'all')), policy(votes(3, 'all'))],
])('refuses `governance` that one lost key would lock: %s', (_, before, after) => {
  expect(refusals(before, after)).toEqual([expect.stringContaining('if `anna` loses their only key')]);
});

it.each([
  ['two of three', policy(), policy(votes(2, 'all'))],
  ['one person with two keys', policy(), policy(votes(1, 'anna'), WITH_SPARE_KEY)],
  ['a second branch', policy(), policy({ any: [votes(1, 'anna'), votes(2, 'rest')] })],
  ['another change under two of two', policy(votes(2, 'pair')), policy(votes(2, 'pair'), { rules: [] })],
  ['the removal of a stolen key', policy(votes(1, 'anna'), WITH_SPARE_KEY), policy(votes(1, 'anna'))],
  [
    'the removal of the spare approver',
    policy(votes(2, 'all')),
    policy(votes(2, 'all'), { groups: { all: groups.pair } }),
  ],
])('accepts %s', (_, before, after) => {
  expect(refusals(before, after)).toEqual([]);
});
