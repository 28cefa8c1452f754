/** The operating system users that the broker's child processes run as. */

import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import type { ChildUser } from '../../../hsm-adapters/processes/child-process.ts';
import type { RoleUsers } from '../../../hsm-adapters/processes/isolation.ts';

export interface ProcessUsers {
  readonly roles: RoleUsers;
  /** Of the token workers, in the order of lastmile.yaml. */
  readonly workers: readonly (ChildUser | undefined)[];
  /** For tokens that are added while the broker serves. `taken`: of all workers so far, removed ones too, whose files may remain. */
  moreWorkers(
    tokens: readonly TokenConfig[],
    taken: ProcessUsers['workers'],
  ): Promise<ProcessUsers['workers']>;
  /** Whether every child process has a user of its own, with these workers. */
  isIsolated(workers: ProcessUsers['workers']): boolean;
}
