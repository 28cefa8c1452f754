/** Lists the ways in which the runner connects a command to the broker. */

import type { Command } from 'commander';
import type { LastmileClient } from '../../client/client.ts';
import type { ControlClient } from '../../client/control-client.ts';
import {
  type ConnectionFlags,
  withConnection,
  withControlClient,
  withWorkloadClient,
} from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';

export interface Connection<Flags, Client> {
  /** Adds the options behind `Flags`, including `--json`. */
  addOptions(command: Command, context: CliContext, timeoutSeconds?: number): unknown;
  /** Closes the client once `use` has settled. */
  open<T>(
    context: CliContext,
    flags: Flags,
    use: (client: Client) => Promise<T>,
    command: Command,
  ): Promise<T>;
}

/** For operators, auditors and approvers. */
export const CONTROL: Connection<ConnectionFlags, ControlClient> = {
  addOptions: withConnection,
  open: (context, flags, use) => withControlClient(context, flags, use),
};

export const WORKLOAD: Connection<ConnectionFlags, LastmileClient> = {
  addOptions: withConnection,
  open: (context, flags, use) => withWorkloadClient(context, flags, use),
};

/** Adds only the options, for a command that chooses the brokers or the settings of its connections. */
export const OWN_CONNECTIONS: Connection<ConnectionFlags, undefined> = {
  addOptions: withConnection,
  open: (_context, _flags, use) => use(undefined),
};

/** Connects for the duration of `use`. */
export type Connect<Client> = <T>(use: (client: Client) => Promise<T>) => Promise<T>;

/** For a command that asks the broker only in some cases, or that connects more than once. */
export function onDemand<Flags, Client>(
  connection: Connection<Flags, Client>,
): Connection<Flags, Connect<Client>> {
  return {
    addOptions: connection.addOptions,
    open: (context, flags, use, command) => use((ask) => connection.open(context, flags, ask, command)),
  };
}
