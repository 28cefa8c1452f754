/** Describes a quorum for display, such as `2 approvals of treasury, within 15m`. */

import { formatDuration } from '../names/duration.ts';
import type { Branch, Quorum, Seats } from '../quorum.ts';
import { branchesOf } from './seats.ts';

export function describeQuorum(quorum: Quorum): string {
  const { waitMs, withinMs, uses, covers, bind, emergency } = quorum;
  const parts = [
    describeBranches(branchesOf(quorum)),
    ...(waitMs === undefined ? [] : [`then a wait of ${formatDuration(waitMs)}`]),
    `within ${formatDuration(withinMs)}`,
    ...(covers === 'rule'
      ? [`for up to ${uses} uses`]
      : uses === 1
        ? []
        : [`for ${uses} uses of one request`]),
    ...(bind === undefined ? [] : [`bound to ${bind.join(' + ')}`]),
    ...(covers === 'manifest' ? ['for a list of files'] : []),
    ...(emergency ? ['in an emergency'] : []),
  ];
  return parts.join(', ');
}

/** Returns, for example, `1 approval of security and 2 approvals of engineering or operations`. */
export function describeSeats(parts: readonly Seats[]): string {
  return parts
    .map(({ approvals, groups }) => `${countText(approvals)} of ${groups.join(' or ')}`)
    .join(' and ');
}

/** Returns, for example, `either 2 approvals of engineering, or 1 approval of ciso`. */
export function describeBranches(branches: readonly Branch[]): string {
  const text = branches.map(describeSeats).join(', or ');
  return branches.length > 1 ? `either ${text}` : text;
}

/** Returns a clause to append to a message, or '' if no seat is open. */
export function stillNeeded(open: readonly Branch[]): string {
  return open.length === 0 ? '' : `; still needs ${describeBranches(open)}`;
}

/** Returns the form for programs, such as `security:1,engineering|operations:2`. */
function formatSeats(parts: readonly Seats[]): string {
  return parts.map(({ approvals, groups }) => `${groups.join('|')}:${approvals}`).join();
}

/** Like `formatSeats`, with `;` between the branches, such as `engineering:2;ciso:1`. */
export function formatBranches(branches: readonly Branch[]): string {
  return branches.map(formatSeats).join(';');
}

function countText(approvals: number): string {
  return `${approvals} ${approvals === 1 ? 'approval' : 'approvals'}`;
}
