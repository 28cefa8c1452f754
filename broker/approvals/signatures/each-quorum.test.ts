import { expect, it } from 'vitest';
import { governanceQuorum, quorumForWeakening } from '../../../policy/decide/rule-quorum.ts';
import { wouldFillSeat } from '../../../policy/rule/seats.ts';
import { meetsQuorum, tallySeats, votesToCite } from './tally.ts';

const MEMBERS = { release: ['a', 'b', 'c'], treasury: ['a', 'b', 'd'] };
const groups = { groupMembers: (group) => new Set(MEMBERS[group]) };
const rule = (group: string, more = {}) => ({
  quorum: governanceQuorum({
    approvals: 2,
    groups: [group],
    withinMs: 60_000,
    methods: ['jws', 'sshsig'],
    ...more,
  }),
});
const votes = (people: string, method = 'jws') =>
  [...people].map((approver) => ({ approver, key: { method } }));
const BOTH = quorumForWeakening([rule('release'), rule('treasury')]);

it.each([
  ['ab', true],
  ['acd', true],
  ['ac', false],
  ['cd', false],
])('counts the votes of %s in each weakened quorum', (people, isMet) => {
  expect(meetsQuorum(votes(people), BOTH, groups)).toBe(isMet);
});

it('says which seats are open, and cites the votes of every quorum', () => {
  const openSeats = [{ approvals: 1, groups: ['treasury'] }];
  expect(tallySeats(votes('ac'), BOTH, groups)).toMatchObject({ approvals: 3, needed: 4, openSeats });
  expect(wouldFillSeat(BOTH, ['a', 'c'], 'd', groups)).toBe(true);
  expect(votesToCite(votes('acdb'), BOTH, groups).counting).toEqual(votes('acd'));
});

it("keeps each quorum's methods, the longest wait and the shortest time to vote", () => {
  const strict = rule('treasury', { methods: ['sshsig'], waitMs: 100_000, withinMs: 500_000 });
  const quorum = quorumForWeakening([rule('release'), strict]);
  expect(quorum).toMatchObject({ waitMs: 100_000, withinMs: 160_000 });
  expect(meetsQuorum(votes('ab'), quorum, groups)).toBe(false);
  expect(meetsQuorum(votes('ab', 'sshsig'), quorum, groups)).toBe(true);
});

it('treats rules with the same voters as one, and grants no emergency or second use', () => {
  const { quorum } = rule('release');
  const grant = { quorum: { ...quorum, covers: 'rule', uses: 9, emergency: true, bind: ['sha'] } };
  expect(quorumForWeakening([grant, { quorum }])).toEqual(quorum);
});
