/** Stops `lastmile doctor` from logging in beside a running broker if the host's processes share one login. */

import { existsSync } from 'node:fs';
import type { TokenConfig } from '../../../../hsm-adapters/adapter.ts';
import { hasSharedLogin } from '../../../../hsm-adapters/profiles/token-profile.ts';
import { messageOf } from '../../../base/unknown.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { statePath } from '../../../common/state-files/names.ts';
import { StateStore } from '../../../state/sqlite/database.ts';

/** A running broker locks its state. @throws CliError unless the state shows that no broker runs */
export function requireOnlyLogin(state: string, token: TokenConfig): void {
  const file = statePath(state, 'database');
  if (!hasSharedLogin(token) || !existsSync(file)) return;
  try {
    new StateStore(file, 'as it is').close();
  } catch (cause) {
    throw new CliError(
      EXIT.failed,
      `not logging in to token ${token.name}: this host's processes share one login, so doctor could log out the broker (${messageOf(cause)})`,
      { advice: 'stop the broker, run doctor, then start the broker again', cause },
    );
  }
}
