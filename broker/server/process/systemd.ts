/** Implements systemd socket activation and status notification: sd_listen_fds(3) and sd_notify(3). */

import { startProcess } from '../../../hsm-adapters/processes/start-process.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { NamedDescriptor } from './sockets.ts';

const SD_LISTEN_FDS_START = 3;

/** Removes the activation variables from `env`, so that children do not inherit them. */
export function activatedSockets(env: NodeJS.ProcessEnv, pid: number): readonly NamedDescriptor[] {
  const { LISTEN_PID, LISTEN_FDS, LISTEN_FDNAMES = '' } = env;
  for (const name of ['LISTEN_PID', 'LISTEN_FDS', 'LISTEN_FDNAMES']) delete env[name];
  if (LISTEN_PID !== String(pid)) return [];
  const names = LISTEN_FDNAMES.split(':');
  return Array.from({ length: Number(LISTEN_FDS) }, (_, i) => ({
    name: names[i] ?? '',
    descriptor: SD_LISTEN_FDS_START + i,
  }));
}

/** Runs `systemd-notify`, because Node does not support Unix datagram sockets. */
export function systemdNotifier(env: NodeJS.ProcessEnv, log: Log): (...assignments: string[]) => void {
  const { NOTIFY_SOCKET } = env;
  delete env['NOTIFY_SOCKET'];
  const warn = (why: string): void =>
    log('warn', 'systemd-notify has failed: systemd may not know the state of the broker', { why });
  return (...assignments) => {
    if (NOTIFY_SOCKET === undefined) return;
    startProcess('systemd-notify', assignments, {
      env: { NOTIFY_SOCKET, PATH: '/usr/bin:/bin' },
      stdio: ['ignore', 'ignore', 'inherit'],
    })
      .on('error', ({ message }) => warn(message))
      .on('exit', (code, signal) => code === 0 || warn(signal ?? `exit code ${code}`));
  };
}
