/** Connects the commands that create a client profile. Their `--target` is for that profile. */

import type { ControlClient } from '../../../client/control-client.ts';
import { CONTROL, type Connection } from '../../runner/connections.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';

/** Uses the bootstrap CA if the host has no operator's profile. */
export const ADMINISTRATOR: Connection<ConnectionFlags, ControlClient> = {
  ...CONTROL,
  async open(context, { target: _, ...flags }, use) {
    const { withAdministrator } = await import('../ca/authority/ca-connection.ts');
    return withAdministrator(context, flags, use);
  },
};

export const OPERATOR: Connection<ConnectionFlags, ControlClient> = {
  ...CONTROL,
  open: (context, { target: _, ...flags }, use, command) => CONTROL.open(context, flags, use, command),
};
