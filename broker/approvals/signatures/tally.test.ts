import { expect, test } from 'vitest';
import {
  checkApproverEligibility,
  checkApproverKey,
  checkUserPresence,
  countingVotes,
  isEnrolled,
  meetsQuorum,
  requestersOf,
  voteKeyOf,
} from './tally.ts';

const ALICE = 'spiffe://example.org/alice';
const JOB = 'spiffe://example.org/job';
const key = { method: 'webauthn', credentialId: 'id', publicKey: 'passkey' };
const alice = {
  id: 'alice',
  keys: [{ method: 'jws', publicKey: 'jwk' }, key],
  alsoActsAs: [{ issuer: 'github', claim: 'actor', value: 'Alice' }],
};
const policy = {
  approvers: new Map([
    ['alice', alice],
    ['bob', { id: 'bob', keys: [key] }],
  ]),
  groupMembers: (group) => new Set(group === 'release' ? ['alice'] : []),
  ownRoles: () => [],
  isOwnRequest: (_id, spiffeId) => spiffeId === ALICE,
};
const context = { policy, isFrozen: () => false, isBrokerHeldKey: () => false };
const quorum = { approvals: 2, groups: ['other', 'release'], methods: ['webauthn', 'jws'] };
const act = { requester: JOB };
const vote = { approver: 'alice', key, signature: { method: 'webauthn' }, leafIndex: 1 };
const verified = () => ({ presence: { userPresent: true, userVerified: true } });
const ownRun = [{ issuer: 'github', claims: { actor: 'aLICE' } }];

test("counts only an approver's first vote", () => {
  const delegated = { ...act, onBehalfOf: { subject: JOB, priorActors: [JOB, 'gateway'] } };
  expect(countingVotes([vote, { ...vote, leafIndex: 2 }], quorum, delegated, context, verified)).toEqual([
    vote,
  ]);
});

test('does not count a vote whose signature was not verified', () => {
  expect(countingVotes([vote], quorum, act, context, () => undefined)).toEqual([]);
});

test.each([
  ['is not an enrolled approver', { approver: 'mallory' }],
  ["is not in any of the rule's groups", { approver: 'bob' }],
  ['is frozen', { state: { ...context, isFrozen: () => true } }],
  ['is the requester', { who: { requester: ALICE } }],
  ['started this run', { who: { ...act, claimSets: ownRun } }],
  ['is the subject', { who: { ...act, onBehalfOf: { subject: ALICE, priorActors: [] } } }],
  ['is a prior actor', { who: { ...act, onBehalfOf: { subject: JOB, priorActors: [JOB, ALICE] } } }],
])('does not count the vote of someone who %s', (why, { approver = 'alice', who = act, state = context }) => {
  expect(checkApproverEligibility(approver, quorum, who, state)).toContain(why);
  expect(countingVotes([{ ...vote, approver }], quorum, who, state, verified)).toEqual([]);
});

test('excludes both who started the run that opened a request and who started the run that uses it', () => {
  for (const who of [requestersOf({ act, facts: { claimSets: ownRun } }), requestersOf({ act }, ownRun)])
    expect(checkApproverEligibility('alice', quorum, who, context)).toContain('started this run');
});

test.each([
  ['a method outside the rule', { method: 'sshsig' }, context, 'the rule does not allow'],
  ['another method', { method: 'jws' }, context, 'not enrolled'],
  ['another public key', { publicKey: 'other' }, context, 'not enrolled'],
  ['another credential', { credentialId: 'other' }, context, 'not enrolled'],
  ["a key in the broker's token", {}, { ...context, isBrokerHeldKey: () => true }, 'can log in to'],
])('does not count a vote signed with %s', (_, change, state, why) => {
  const used = { ...key, ...change };
  expect(checkApproverKey('alice', used, quorum, state)).toContain(why);
  expect(countingVotes([{ ...vote, key: used }], quorum, act, state, verified)).toEqual([]);
});

test('an unknown approver has no enrolled key', () => {
  expect(isEnrolled('mallory', key, policy)).toBe(false);
});

test.each([
  [{ userPresent: false, userVerified: true }, 'without user presence'],
  [{ userPresent: true, userVerified: false }, 'did not verify its user'],
])('counts a passkey vote with %j only if the rule waives presence', (presence, why) => {
  const count = (withoutPresence) =>
    countingVotes([vote], { ...quorum, withoutPresence }, act, context, () => ({ presence }));
  expect(checkUserPresence(vote, { presence }, quorum)).toContain(why);
  expect(count(false)).toEqual([]);
  expect(count(true)).toEqual([vote]);
});

test.each([undefined, { userPresent: true, userVerified: false }])(
  'accepts an SSH vote with presence %j',
  (presence) => {
    expect(checkUserPresence({ signature: { method: 'sshsig' } }, { presence }, quorum)).toBeUndefined();
  },
);

test('two votes meet a quorum of one or two, and no invalid quorum', () => {
  const met = [-1, 0, 1, 1.5, 2, 3].filter((approvals) => meetsQuorum([vote, vote], { approvals }));
  expect(met).toEqual([1, 2]);
});

test('votes at the same index of different logs are distinct', () => {
  expect(voteKeyOf(vote)).not.toBe(voteKeyOf({ ...vote, origin: 'other' }));
});
