/** The operating system users that the broker's child processes run as. */

import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import type { ChildUser } from '../../../hsm-adapters/processes/child-process.ts';
import type { RoleUsers } from '../../../hsm-adapters/processes/isolation.ts';

export interface ProcessUsers {
  readonly roles: RoleUsers;
  /** The token workers' users, in the order of lastmile.yaml. */
  readonly workers: readonly (ChildUser | undefined)[];
  /** Returns the users for a reloaded list of tokens. `running` has the users of the current workers, by token name. */
  assign(
    tokens: readonly TokenConfig[],
    running: ReadonlyMap<string, ChildUser | undefined>,
  ): Promise<ProcessUsers['workers']>;
  /** Stores the tokens' users durably. Only the broker that holds the state's lock may call this. */
  record(tokens: readonly TokenConfig[], workers: ProcessUsers['workers']): Promise<void>;
  /** True if, with these workers, every child process has its own user. */
  isIsolated(workers: ProcessUsers['workers']): boolean;
}
