/** Merges the quorums of rules that apply to one request, so that one approval meets them all. */

import type { Branch, Quorum } from '../quorum.ts';
import { MAX_APPROVALS, MAX_QUORUM_GROUPS } from '../schema/quorum-schema.ts';
import { branchesOf, seatCount } from './seats.ts';

/** Returns a quorum with the seats of both and the stricter of each setting, or undefined if none can be met. */
export function jointQuorum(a: Quorum, b: Quorum): Quorum | undefined {
  const branches = branchesOf(a).flatMap((one) => branchesOf(b).map((other) => [...one, ...other]));
  const covers = a.covers === 'rule' ? b.covers : a.covers;
  const methods = a.methods.filter((method) => b.methods.includes(method));
  const waitMs = Math.max(a.waitMs ?? 0, b.waitMs ?? 0);
  const withinMs = Math.min(a.withinMs, b.withinMs);
  const bind = [...new Set([...(a.bind ?? []), ...(b.bind ?? [])])].sort();
  if (b.covers !== 'rule' && b.covers !== covers) return undefined;
  if (methods.length === 0 || waitMs >= withinMs || !fitsInApproval(branches)) return undefined;
  return {
    approvals: Math.min(...branches.map(seatCount)),
    groups: [...new Set([...a.groups, ...b.groups])],
    ...(branches.length === 1 ? { all: branches.flat() } : { any: branches }),
    ...(waitMs > 0 && { waitMs }),
    withinMs,
    uses: Math.min(a.uses, b.uses),
    methods,
    blind: a.blind && b.blind,
    withoutPresence: a.withoutPresence && b.withoutPresence,
    covers,
    ...(bind.length > 0 && { bind }),
    emergency: false,
  };
}

function fitsInApproval(branches: readonly Branch[]): boolean {
  const names = branches.flat().flatMap(({ groups }) => groups);
  return names.length <= MAX_QUORUM_GROUPS && branches.every((one) => seatCount(one) <= MAX_APPROVALS);
}
