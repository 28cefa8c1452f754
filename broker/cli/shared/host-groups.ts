/** Looks up the supplementary groups that a token worker can join. */

import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';

/** True if /etc/group has the group, and it is not root's. */
export function hasGroup(name: string): boolean {
  try {
    return roleUsers({ isRoot: true }).worker(0, [name]) !== undefined;
  } catch {
    return false;
  }
}
