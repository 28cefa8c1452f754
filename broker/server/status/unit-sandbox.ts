/** Builds the alarms about the sockets that lastmile.service hides with `InaccessiblePaths=`. */

import { statSync } from 'node:fs';
import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';

const GUIDE = 'docs/guides/install-systemd.md';

/** systemd hides a path by mounting an inode with mode 0 over it. */
function visibility(path: string): 'hidden' | 'visible' | 'absent' {
  try {
    return (statSync(path).mode & 0o777) === 0 ? 'hidden' : 'visible';
  } catch {
    return 'absent';
  }
}

/** Names a possible cause if no worker has reached the token. Neither a module's code nor a PIN command's says why. */
export function hiddenBusAlarms(
  { name, state, info, advice }: Pick<TokenAdapter, 'name' | 'state' | 'info' | 'advice'>,
  run = '/run',
): Alarm[] {
  if (info !== undefined || advice === undefined || state === 'sealed') return [];
  if (visibility(`${run}/dbus`) !== 'hidden') return [];
  const summary = `token ${name}: the systemd unit hides the system D-Bus`;
  const when = 'the module or PIN command needs it, as with tpm2-abrmd';
  return [
    alarm('token-bus-hidden', {
      about: [name],
      summary,
      remedy: [{ page: `${GUIDE}#d-bus`, when }],
    }),
  ];
}

/**
 * `systemctl daemon-reexec` replaces systemd's socket, which removes the mount that hid it. The mount on /run/dbus
 * survives, and shows that the unit meant to hide both.
 */
export function revealedSocketAlarms(run = '/run'): readonly Alarm[] {
  if (visibility(`${run}/dbus`) !== 'hidden') return [];
  if (visibility(`${run}/systemd/private`) !== 'visible') return [];
  const summary =
    "systemd has recreated its control socket, so a compromised broker could leave the unit's sandbox";
  const restart = 'systemctl restart lastmile';
  const note = `run \`${restart}\` to hide it again`;
  return [
    alarm('sandbox-socket-visible', {
      summary,
      remedy: [{ page: 'docs/runbooks/alerts.md#restart-the-broker', note }],
    }),
  ];
}
