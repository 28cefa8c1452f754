/** Builds the alarms of a broker whose processes share one user. */

import { accessSync, constants } from 'node:fs';
import { dirname } from 'node:path';
import type { ChildUser } from '../../../hsm-adapters/processes/child-process.ts';
import { shellPath } from '../../base/command-hint.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { LastmileConfig } from '../config/config.ts';

/** @param workers the users of the token workers, which are undefined if they run as the broker's own */
export function sharedUserAlarm(
  { isolation }: LastmileConfig,
  workers: readonly (ChildUser | undefined)[],
): Alarm {
  const note = 'start the broker as root, and each gets a user of its own';
  if (isolation.mode !== 'shared') {
    const summary = 'processes not isolated';
    const becomeRoot = { page: 'docs/guides/harden.md#process-isolation', note } as const;
    const separateOwners = {
      page: 'docs/reference/isolation.md#the-user-of-a-token-worker',
      note: "give each token's files an owner of their own, and restart the broker",
    } as const;
    return alarm('shared-user', {
      summary,
      remedy: [workers.includes(undefined) ? becomeRoot : separateOwners],
    });
  }
  const summary =
    "processes not isolated: `isolation.mode` is `shared`, so only Node's permissions confine the children";
  return alarm('shared-user', {
    summary,
    remedy: [
      {
        page: 'docs/guides/run-without-root.md#return-to-separate-users',
        note: 'give each process its own user',
      },
    ],
  });
}

/** A root broker writes to the node exporter's directory through CAP_DAC_OVERRIDE. Any other user needs a grant. */
export function metricsFileAlarms(
  { isolation, places }: LastmileConfig,
  isDenied: (directory: string) => boolean = isDeniedToThisProcess,
): readonly Alarm[] {
  const file = places.find(({ kind }) => kind === 'metrics');
  if (file === undefined || isolation.mode !== 'shared') return [];
  const directory = dirname(file.path);
  if (!isDenied(directory)) return [];
  const uid = isolation.user?.uid ?? process.getuid?.();
  const summary = `${file.key}: user id ${uid} cannot write to ${directory}`;
  const note = `run \`setfacl -m u:${uid}:rwx ${shellPath(directory)}\`, or scrape \`listen.metrics\` instead`;
  return [
    alarm('metrics-file-denied', {
      about: [directory],
      summary,
      remedy: [{ page: 'docs/guides/monitoring.md#metrics-export', note }],
    }),
  ];
}

function isDeniedToThisProcess(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EACCES';
  }
}
