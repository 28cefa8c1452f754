/** Connects the commands that create a client profile. Their `--target` is for that profile. */

import { resolve } from 'node:path';
import type { ControlClient } from '../../../client/control-client.ts';
import { CONTROL, type Connection } from '../../runner/connections.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';

/** Drops the flags that are only for the new profile. A SPIFFE agent supplies the operator's own trust bundle. */
async function operatorFlags(
  context: CliContext,
  { target: _, ...flags }: ConnectionFlags,
): Promise<ConnectionFlags> {
  if (flags.trustBundle === undefined || flags.certificate !== undefined) return flags;
  const { findProfile } = await import('./client-files.ts');
  const instance = { config: { directory: resolve(context.cwd, flags.instance) } };
  const profile = findProfile(instance, flags.as ?? context.env.LASTMILE_AS ?? 'operator');
  if (profile?.workloadApi === undefined) return flags;
  const { trustBundle: _forNewProfile, ...own } = flags;
  return own;
}

/** Uses the bootstrap CA if the host has no operator's profile. */
export const ADMINISTRATOR: Connection<ConnectionFlags, ControlClient> = {
  ...CONTROL,
  async open(context, flags, use) {
    const { withAdministrator } = await import('../ca/authority/ca-connection.ts');
    return withAdministrator(context, await operatorFlags(context, flags), use);
  },
};

export const OPERATOR: Connection<ConnectionFlags, ControlClient> = {
  ...CONTROL,
  async open(context, flags, use, command) {
    return CONTROL.open(context, await operatorFlags(context, flags), use, command);
  },
};
