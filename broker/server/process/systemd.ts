/** Implements systemd socket activation and status notification: sd_listen_fds(3) and sd_notify(3). */

import { join } from 'node:path';
import { treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import { messageOf } from '../../base/unknown.ts';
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

/** Sends the variables of sd_notify(3) in one datagram. */
export type Notify = (variables: Readonly<Record<string, string>>) => void;

interface NotifyAddon {
  /** Never blocks. An abstract address starts with a zero byte. @throws Error with the system's message */
  send(address: Buffer, message: Buffer): void;
}

const RETRY_MS = 1_000;

/**
 * Sends from this process, with the add-on built from notify.c. `systemd-notify` would cost a fork for each message,
 * and before systemd 246 it can exit before systemd has found its unit, which loses the message.
 */
export function systemdNotifier(env: NodeJS.ProcessEnv, log: Log): Notify {
  const { NOTIFY_SOCKET } = env;
  delete env['NOTIFY_SOCKET'];
  if (NOTIFY_SOCKET === undefined) return () => undefined;
  const address = Buffer.from(NOTIFY_SOCKET.replace(/^@/, '\0'));
  const addon = { exports: {} as NotifyAddon };
  process.dlopen(addon, join(treeRoot(), 'native/notify.node'));
  let unsent = {};
  let retry: NodeJS.Timeout | undefined;
  const notify: Notify = (variables) => {
    clearTimeout(retry);
    unsent = { ...unsent, ...variables };
    const lines = Object.entries(unsent).map((pair) => pair.join('=').replace(/\p{Cc}/gu, ' '));
    try {
      addon.exports.send(address, Buffer.from(lines.join('\n')));
      unsent = {};
      retry = undefined;
    } catch (error) {
      if (retry === undefined) log('warn', 'cannot notify systemd; retrying', { why: messageOf(error) });
      retry = setTimeout(notify, RETRY_MS, {}).unref();
    }
  };
  return notify;
}
