/** Describes a quorum for display, such as `2 approvals of treasury, within 15m`. */

import { formatDuration } from '../names/duration.ts';
import type { Quorum } from '../quorum.ts';

export function describeQuorum({
  approvals,
  groups,
  withinMs,
  uses,
  covers,
  bind,
  emergency,
}: Quorum): string {
  const parts = [
    `${approvals} ${approvals === 1 ? 'approval' : 'approvals'} of ${groups.join(', ')}`,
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
