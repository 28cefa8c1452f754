/**
 * Assigns people to the seats of a quorum. One person fills at most one seat, so this is a bipartite matching. The loader,
 * the broker, the cluster's activation check, offline verification and the diff all use `assignSeats`.
 */

import type { Branch, Quorum, Seats } from '../quorum.ts';

type Requirement = Pick<Quorum, 'approvals' | 'groups' | 'all' | 'any' | 'each'>;

export interface GroupDirectory {
  groupMembers(group: string): ReadonlySet<string>;
}

/**
 * Seats as many people as possible, and returns the index of each seated person's part. The number seated does not
 * depend on the order of `people`. If there are more than fit, the earlier ones are seated.
 */
export function assignSeats<Person, Part extends { readonly approvals: number }>(
  parts: readonly Part[],
  people: readonly Person[],
  mayFill: (person: Person, part: Part) => boolean,
): ReadonlyMap<Person, number> {
  const seated = new Map<Person, number>();
  // Takes a free seat, or the seat of someone who can move to another part (an augmenting path).
  const seat = (person: Person, tried: Set<number>): boolean => {
    for (const [index, part] of parts.entries()) {
      if (tried.has(index) || !mayFill(person, part)) continue;
      tried.add(index);
      const holders = [...seated.keys()].filter((other) => seated.get(other) === index);
      if (holders.length < part.approvals || holders.some((other) => seat(other, tried))) {
        seated.set(person, index);
        return true;
      }
    }
    return false;
  };
  const total = seatCount(parts);
  for (const person of new Set(people)) {
    if (seated.size === total) break;
    seat(person, new Set());
  }
  return seated;
}

/** Returns the ways to meet a quorum. Without `any` there is one, and without `all` it has one part. */
export function branchesOf({ approvals, groups, all, any }: Requirement): readonly Branch[] {
  return any ?? [all ?? [{ approvals, groups }]];
}

/** True if the approvers with these ids fill every seat of some branch. A branch without seats is never met. */
export function seatsMet(quorum: Requirement, people: readonly string[], directory: GroupDirectory): boolean {
  if (quorum.each) return quorum.each.every((one) => seatsMet(one, people, directory));
  return branchesOf(quorum).some((branch) => {
    const filled = fillSeats(branch, people, directory).size;
    return filled > 0 && filled === seatCount(branch);
  });
}

/** True if a vote by `id`, after those of `people`, would fill one more seat of some branch. */
export function wouldFillSeat(
  quorum: Requirement,
  people: readonly string[],
  id: string,
  directory: GroupDirectory,
): boolean {
  if (quorum.each) return quorum.each.some((one) => wouldFillSeat(one, people, id, directory));
  return branchesOf(quorum).some(
    (branch) =>
      fillSeats(branch, [...people, id], directory).size > fillSeats(branch, people, directory).size,
  );
}

/** Seats approvers by id, and returns the index of each one's part. */
export function fillSeats(
  branch: Branch,
  people: readonly string[],
  directory: GroupDirectory,
): ReadonlyMap<string, number> {
  return assignSeats(branch, people, (id, part) => isMember(id, part, directory));
}

interface SeatedBranch {
  readonly index: number;
  readonly branch: Branch;
  readonly seated: ReadonlyMap<string, number>;
}

/** Returns the branch in which `people` leave the fewest seats open, and among those the one that seats most of them. */
export function nearestBranch(
  branches: readonly Branch[],
  people: readonly string[],
  directory: GroupDirectory,
): SeatedBranch {
  const lacking = ({ branch, seated }: SeatedBranch): number => seatCount(branch) - seated.size;
  const [nearest] = branches
    .map((branch, index) => ({ index, branch, seated: fillSeats(branch, people, directory) }))
    .sort((a, b) => lacking(a) - lacking(b) || b.seated.size - a.seated.size);
  if (nearest === undefined) throw new RangeError('a quorum has no branch');
  return nearest;
}

/**
 * Returns the seats that `people` leave open, whatever their order. A seat that is open in one part or another,
 * depending on where a member of both sits, comes last and lists the groups of all such parts.
 */
export function openSeats(
  parts: Branch,
  people: readonly string[],
  directory: GroupDirectory,
): readonly Seats[] {
  const voters = [...new Set(people)];
  const filledOf = (some: readonly Seats[]): number =>
    assignSeats(some, voters, (id, part) => isMember(id, part, directory)).size;
  const filled = filledOf(parts);
  const certain: Seats[] = [];
  const alternatives = new Set<string>();
  for (const [index, part] of parts.entries()) {
    const mostFilled = filledOf([part]);
    const leastFilled = filled - filledOf(parts.toSpliced(index, 1));
    if (mostFilled < part.approvals) {
      certain.push({ approvals: part.approvals - mostFilled, groups: part.groups });
    }
    if (leastFilled === mostFilled) continue;
    for (const group of part.groups) alternatives.add(group);
  }
  const others = seatCount(parts) - filled - seatCount(certain);
  return others === 0 ? certain : [...certain, { approvals: others, groups: [...alternatives] }];
}

export function isMember(id: string, { groups }: Pick<Seats, 'groups'>, directory: GroupDirectory): boolean {
  return groups.some((group) => directory.groupMembers(group).has(id));
}

export function seatCount(parts: readonly Pick<Seats, 'approvals'>[]): number {
  return parts.reduce((sum, { approvals }) => sum + approvals, 0);
}

/** Sorts parts and their groups, so that the order in the policy file affects no signed document or digest. */
export function sortedSeats(parts: readonly Seats[]): readonly Seats[] {
  const keyOf = ({ approvals, groups }: Seats): string => `${groups.join()} ${approvals}`;
  return parts
    .map(({ approvals, groups }) => ({ approvals, groups: groups.toSorted() }))
    .sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
}

/** Like `sortedSeats`, for the branches of `any`. */
export function sortedBranches(branches: readonly Branch[]): readonly Branch[] {
  return branches.map(sortedSeats).sort((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1));
}
