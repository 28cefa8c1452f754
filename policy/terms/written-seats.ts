/** Reads the `approvals`, `of`, `all` and `any` of a quorum as written in a policy file. */

import type { Branch, Seats } from '../quorum.ts';
import { assignSeats, seatCount } from '../rule/seats.ts';
import type { YamlPath } from '../source/source.ts';
import type { Direction } from './direction.ts';
import type { Reference } from './term.ts';

export interface WrittenPart {
  readonly approvals: number;
  readonly of: string | readonly string[];
}

export interface WrittenBranch {
  readonly approvals?: number | undefined;
  readonly of?: WrittenPart['of'] | undefined;
  readonly all?: readonly WrittenPart[] | undefined;
}

export interface WrittenSeats extends WrittenBranch {
  readonly any?: readonly WrittenBranch[] | undefined;
}

/** Returns the field that names a quorum's groups. */
export function groupsField({ all, any }: { readonly all?: unknown; readonly any?: unknown }): string {
  if (any !== undefined) return 'any';
  return all === undefined ? 'of' : 'all';
}

export function seatsOf({ approvals, of }: WrittenPart): Seats {
  return { approvals, groups: [of].flat() };
}

/** Returns every mention of a group in the quorum at `path`. */
export function groupReferences(quorum: WrittenSeats | undefined, ...path: YamlPath): Reference[] {
  const parts = quorum?.all ?? [];
  return [
    { list: 'groups', ids: quorum?.of, path: [...path, 'of'] },
    ...parts.map(({ of }, i): Reference => ({ list: 'groups', ids: of, path: [...path, 'all', i, 'of'] })),
    ...(quorum?.any ?? []).flatMap((branch, i) => groupReferences(branch, ...path, 'any', i)),
  ];
}

/** True only if whoever meets `next` also meets `old`. Both must name groups, or both their members. */
export function impliesQuorum(next: WrittenSeats, old: WrittenSeats): boolean {
  const oldBranches = writtenBranches(old);
  return writtenBranches(next).every((branch) => oldBranches.some((one) => keepsEverySeat(one, branch)));
}

function writtenBranches(quorum: WrittenSeats): Branch[] {
  return (quorum.any ?? [quorum]).map(({ approvals = 0, of = [], all }) =>
    (all ?? [{ approvals, of }]).map(seatsOf),
  );
}

/** True if each old seat has its own new seat, which nobody else can fill. */
function keepsEverySeat(old: Branch, next: Branch): boolean {
  const newSeats = next.flatMap(({ approvals, groups }) =>
    Array.from({ length: approvals }, () => new Set(groups)),
  );
  const kept = assignSeats(old, newSeats, (seat, part) => seat.isSubsetOf(new Set(part.groups)));
  return kept.size === seatCount(old);
}

/** A rule's quorum in the diff: its parts list members, and `of` has every voter's enrolment by id. */
type ResolvedSeats = Omit<WrittenSeats, 'of'> & { readonly of?: Record<string, unknown> | undefined };

/**
 * Compares a rule's quorums field by field. If the new seats imply the old ones, their fields and the added voters are
 * no gain. The enrolments of the remaining voters are still compared.
 */
export function unlessSeatsImplied<T extends ResolvedSeats>(byField: Direction<NoInfer<T>>): Direction<T> {
  const withIds = (quorum: T): WrittenSeats => ({ ...quorum, of: Object.keys(quorum.of ?? {}) });
  return (old, next) => {
    if (old === undefined || next === undefined) return byField(old, next);
    if (!impliesQuorum(withIds(next), withIds(old))) return byField(old, next);
    const { approvals, all, any, of = {} } = old;
    const remaining = Object.entries(next.of ?? {}).filter(([id]) => Object.hasOwn(of, id));
    return byField(old, { ...next, approvals, all, any, of: Object.fromEntries(remaining) });
  };
}
