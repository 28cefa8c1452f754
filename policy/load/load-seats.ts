/** Loads the `approvals`, `of`, `all` and `any` of a quorum, and rejects those that the approvers cannot meet. */

import type { ApprovalMethod, Quorum, Seats } from '../quorum.ts';
import { describeBranches } from '../rule/describe-quorum.ts';
import type { Pattern } from '../rule/pattern.ts';
import { branchesOf, fillSeats, type GroupDirectory, seatCount, seatsMet } from '../rule/seats.ts';
import { MAX_APPROVALS, MAX_QUORUM_GROUPS } from '../schema/quorum-schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { nearestName, quoteSource } from '../source/source-issue.ts';
import {
  groupsField,
  seatsOf,
  type WrittenBranch,
  type WrittenPart,
  type WrittenSeats,
} from '../terms/written-seats.ts';

type LoadedSeats = Pick<Quorum, 'approvals' | 'groups' | 'all' | 'any'>;

interface SeatContext {
  readonly groups: ReadonlyMap<string, readonly string[]>;
  /** The signature formats that the quorum allows. */
  readonly methods: readonly ApprovalMethod[];
  /** The identities that can request approval. Empty if unknown. */
  readonly requesters: readonly Pattern[];
  readonly report: Report;
  canSign(id: string): boolean;
  isOwn(id: string, requester: Pattern): boolean;
}

/** Stands in for a quorum that was reported as malformed. No votes meet it. */
const NO_SEATS: LoadedSeats = { approvals: 0, groups: [] };

export function loadSeats(written: WrittenSeats, path: YamlPath, context: SeatContext): LoadedSeats {
  const { report } = context;
  const before = report.issues.length;
  const seats = written.any ? loadAny(written, path, context) : loadBranch(written, path, context);
  if (report.issues.length > before) return seats;
  const field = written.approvals === undefined ? groupsField(written) : 'approvals';
  checkRequesters(seats, [...path, field], context);
  return seats;
}

/** Every branch must be possible, but a requester needs only one that can do without their own vote. */
function loadAny(written: WrittenSeats, path: YamlPath, context: SeatContext): LoadedSeats {
  const { report } = context;
  for (const field of (['approvals', 'of', 'all'] as const).filter((name) => written[name] !== undefined)) {
    report.refuseAtKey([...path, field], `\`any\` replaces \`${field}\`: move it into a branch of \`any\``);
  }
  const at = [...path, 'any'];
  const any = (written.any ?? []).flatMap((branch, i) => branchesOf(loadBranch(branch, [...at, i], context)));
  const names = any.flat().flatMap(({ groups }) => groups);
  if (names.length > MAX_QUORUM_GROUPS) {
    report.refuse(at, `\`any\` names ${names.length} groups, but at most ${MAX_QUORUM_GROUPS} are allowed`);
  }
  return { approvals: Math.min(...any.map(seatCount)), groups: [...new Set(names)], any };
}

function loadBranch(written: WrittenBranch, path: YamlPath, context: SeatContext): LoadedSeats {
  const { approvals, of, all } = written;
  const { report } = context;
  if (all !== undefined) {
    for (const field of (['approvals', 'of'] as const).filter((name) => written[name] !== undefined)) {
      report.refuseAtKey([...path, field], `\`all\` replaces \`${field}\`: move it into a part of \`all\``);
    }
    return loadAll(all, [...path, 'all'], context);
  }
  if (approvals === undefined || of === undefined) {
    const parent = path.at(-2) === 'any' ? `any[${path.at(-1)}]` : path.at(-1);
    const field = `${parent}.${approvals === undefined ? 'approvals' : 'of'}`;
    report.refuseAtKey(path, `\`${field}\` is missing: set \`approvals\` and \`of\`, or \`all\``);
    return NO_SEATS;
  }
  checkPart({ approvals, of }, path, context);
  return seatsOf({ approvals, of });
}

function loadAll(written: readonly WrittenPart[], at: YamlPath, context: SeatContext): LoadedSeats {
  const { report } = context;
  const all = written.map(seatsOf);
  const names = all.flatMap(({ groups }) => groups);
  const seats = { approvals: seatCount(all), groups: [...new Set(names)], all };
  if (seats.approvals > MAX_APPROVALS) {
    report.refuse(
      at,
      `\`all\` needs ${seats.approvals} approvals, but a use can cite at most ${MAX_APPROVALS}`,
    );
    return seats;
  }
  if (names.length > MAX_QUORUM_GROUPS) {
    report.refuse(at, `\`all\` names ${names.length} groups, but at most ${MAX_QUORUM_GROUPS} are allowed`);
    return seats;
  }
  const arePossible = written.map((part, i) => checkPart(part, [...at, i], context));
  if (arePossible.includes(false)) return seats;
  const filled = fillSeats(
    all,
    membersOf(seats, context).filter(context.canSign),
    directoryOf(seats, context),
  ).size;
  if (filled < seats.approvals) {
    report.refuse(
      at,
      `\`all\` needs ${seats.approvals} different approvers, but its groups overlap and can fill only ${filled} of the seats: one person fills one seat`,
    );
  }
  return seats;
}

/** Reports unknown groups, and a count above the number of members who can sign. Returns true if the part can be met. */
function checkPart(part: WrittenPart, path: YamlPath, context: SeatContext): boolean {
  if (!checkGroupNames(part.of, [...path, 'of'], context)) return false;
  const { approvals, groups } = seatsOf(part);
  const people = membersOf({ groups }, context);
  const able = people.filter(context.canSign).length;
  if (able >= approvals) return true;
  const groupNames = groups.join(' and ');
  const who = able === 0 ? 'no approver' : `only ${able}`;
  const why =
    approvals > people.length
      ? `there ${describeApproverCount(people.length)} in ${groupNames}`
      : `${who} in ${groupNames} can sign with ${context.methods.join(', ')}`;
  context.report.refuse([...path, 'approvals'], `\`approvals\` is ${approvals}, but ${why}`);
  return false;
}

/** Returns true if every group exists. */
function checkGroupNames(of: WrittenPart['of'], path: YamlPath, { groups, report }: SeatContext): boolean {
  const names = [of].flat();
  for (const [i, group] of names.entries()) {
    const at = typeof of === 'string' ? path : [...path, i];
    if (groups.has(group)) {
      if (names.indexOf(group) !== i) report.refuse(at, `${quoteSource(group)} is listed twice`);
      continue;
    }
    const nearest = nearestName(group, [...groups.keys()]);
    const hint = nearest === undefined ? undefined : `one of \`groups\`; did you mean \`${nearest}\`?`;
    report.refuse(at, `there is no group ${quoteSource(group)}`, hint);
  }
  return names.every((group) => groups.has(group));
}

/** Reports requesters who could meet the quorum only with their own vote. It is an error if that is all of them. */
function checkRequesters(seats: LoadedSeats, at: YamlPath, context: SeatContext): void {
  const { requesters, report } = context;
  const signers = membersOf(seats, context).filter(context.canSign);
  const directory = directoryOf(seats, context);
  const stuck = requesters.filter((requester) => {
    const voters = signers.filter((id) => !context.isOwn(id, requester));
    return !seatsMet(seats, voters, directory);
  });
  const [first] = stuck;
  if (first === undefined) return;
  const needed =
    (seats.all ?? seats.any)
      ? describeBranches(branchesOf(seats))
      : `${seats.approvals} approvals from ${seats.groups.join(' or ')}`;
  const why = `requests from ${quoteSource(first.text)} cannot get ${needed}: approvers cannot approve their own requests`;
  if (stuck.length === requesters.length) report.refuse(at, why);
  else report.warn(at, why);
}

function directoryOf({ groups }: LoadedSeats, context: SeatContext): GroupDirectory {
  const members = new Map(groups.map((group) => [group, new Set(context.groups.get(group))]));
  return { groupMembers: (group) => members.get(group) ?? new Set() };
}

function membersOf({ groups }: Pick<Seats, 'groups'>, context: SeatContext): string[] {
  return [...new Set(groups.flatMap((group) => context.groups.get(group) ?? []))];
}

function describeApproverCount(count: number): string {
  return count === 1 ? 'is only 1 approver' : `are only ${count} distinct approvers`;
}
