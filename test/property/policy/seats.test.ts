/** Compares the tally of a quorum with brute force, over random groups and votes in every order. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { meetsQuorum, tallySeats, votesToCite } from '../../../broker/approvals/signatures/tally.ts';
import type { Seats } from '../../../policy/quorum.ts';
import { fillSeats, seatCount, seatsMet, sortedSeats } from '../../../policy/rule/seats.ts';
import { impliesQuorum } from '../../../policy/terms/written-seats.ts';

const SEEDED = { seed: 64, numRuns: 400 };
const PEOPLE = ['a', 'b', 'c', 'd', 'e', 'f'];
const GROUPS = ['g', 'h', 'i', 'j'];

const parts = fc.array(
  fc.record({
    approvals: fc.integer({ min: 1, max: 2 }),
    groups: fc.subarray(GROUPS, { minLength: 1, maxLength: 2 }),
  }),
  { minLength: 1, maxLength: 3 },
);
const directories = fc
  .tuple(...GROUPS.map(() => fc.subarray(PEOPLE, { minLength: 1 })))
  .map((lists) => ({ groupMembers: (group: string) => new Set(lists[GROUPS.indexOf(group)]) }));

const quorumOf = (all: Seats[]) => ({ approvals: seatCount(all), groups: GROUPS, all });
const belongs = (id: string, { groups }: Seats, directory) =>
  groups.some((group) => directory.groupMembers(group).has(id));

/** Tries each person in each part, and in none. */
function mostSeated(all: Seats[], [person, ...rest]: string[], directory): number {
  if (person === undefined) return 0;
  const seated = all.map((part, i) => {
    if (part.approvals === 0 || !belongs(person, part, directory)) return 0;
    return 1 + mostSeated(all.with(i, { ...part, approvals: part.approvals - 1 }), rest, directory);
  });
  return Math.max(mostSeated(all, rest, directory), ...seated);
}

function orders(people: string[]): string[][] {
  if (people.length === 0) return [[]];
  return people.flatMap((one, i) => orders(people.toSpliced(i, 1)).map((rest) => [one, ...rest]));
}

test('the tally agrees with brute force in every order of the votes', async () => {
  const seen = { met: 0, unmet: 0, enoughPeopleButUnmet: 0 };
  const voters = fc.subarray(PEOPLE, { maxLength: 5 });
  const property = fc.property(parts, directories, voters, (all, directory, people) => {
    const quorum = quorumOf(all);
    const most = mostSeated(all, people, directory);
    const isMet = most === quorum.approvals;
    seen[isMet ? 'met' : 'unmet']++;
    if (!isMet && people.length >= quorum.approvals) seen.enoughPeopleButUnmet++;
    const results = new Set<string>();
    for (const order of orders(people)) {
      const votes = order.map((approver) => ({ approver }));
      const { counting, seats } = votesToCite(votes, quorum, directory);
      const signed = sortedSeats(all);
      results.add(
        JSON.stringify({
          isMet: meetsQuorum(votes, quorum, directory),
          cited: new Set(counting).size,
          areMembers: counting.every(({ approver }, i) => belongs(approver, signed[seats[i]], directory)),
          fit: signed.every(({ approvals }, i) => seats.filter((one) => one === i).length <= approvals),
          open: tallySeats(votes, quorum, directory).openSeats,
        }),
      );
    }
    expect(results.size).toBe(1);
    const { open, ...result } = JSON.parse([...results][0]);
    expect(result).toEqual({ isMet, cited: most, areMembers: true, fit: true });
    expect(seatCount(open)).toBe(quorum.approvals - most);
    // The open seats name a group if and only if a new member of it would fill one.
    for (const group of GROUPS) {
      const joined = {
        groupMembers: (name: string) =>
          directory.groupMembers(name).union(new Set(name === group ? ['z'] : [])),
      };
      const helps = mostSeated(all, [...people, 'z'], joined) > most;
      expect(open.some(({ groups }) => groups.includes(group))).toBe(helps);
    }
  });
  await fc.assert(property, SEEDED);
  for (const [kind, count] of Object.entries(seen)) expect(count, kind).toBeGreaterThan(20);
});

test('a person who is listed twice fills one seat', () => {
  const quorum = quorumOf([
    { approvals: 1, groups: ['g'] },
    { approvals: 1, groups: ['h'] },
  ]);
  expect(fillSeats(quorum.all, ['a', 'a'], { groupMembers: () => new Set(['a']) }).size).toBe(1);
});

test('whoever meets a quorum that the diff calls stricter also meets the old one', async () => {
  const written = (any: Seats[][]) => ({
    any: any.map((all) => ({ all: all.map(({ approvals, groups }) => ({ approvals, of: groups })) })),
  });
  const branches = fc.array(parts, { minLength: 1, maxLength: 2 });
  let compared = 0;
  const property = fc.property(
    branches,
    branches,
    directories,
    fc.subarray(PEOPLE),
    (old, next, directory, people) => {
      if (!impliesQuorum(written(next), written(old))) return;
      const isFull = (all: Seats[]) => mostSeated(all, people, directory) === seatCount(all);
      expect(seatsMet({ any: next }, people, directory)).toBe(next.some(isFull));
      if (!next.some(isFull)) return;
      compared++;
      expect(old.some(isFull)).toBe(true);
    },
  );
  await fc.assert(property, { ...SEEDED, numRuns: 4000 });
  expect(compared).toBeGreaterThan(20);
});
