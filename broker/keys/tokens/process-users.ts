/** The operating system users that the broker's child processes run as. */

import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import type { ChildUser } from '../../../hsm-adapters/processes/child-process.ts';
import type { RoleUsers } from '../../../hsm-adapters/processes/isolation.ts';

export interface ProcessUsers {
  readonly roles: RoleUsers;
  /** The token workers' users, in the order of lastmile.yaml. */
  readonly workers: readonly (ChildUser | undefined)[];
  /** Allocates users for tokens added at run time. `taken` includes removed workers, whose files may remain. */
  moreWorkers(
    tokens: readonly TokenConfig[],
    taken: ProcessUsers['workers'],
  ): Promise<ProcessUsers['workers']>;
  /** True if, with these workers, every child process has its own user. */
  isIsolated(workers: ProcessUsers['workers']): boolean;
}
