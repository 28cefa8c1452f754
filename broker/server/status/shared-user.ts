/** Builds the alarms of a broker whose processes share one user. */

import { accessSync, constants } from 'node:fs';
import { dirname } from 'node:path';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { shellWord } from '../../common/command-hint.ts';
import type { LastmileConfig } from '../config/config.ts';

export function sharedUserAlarm({ isolation }: LastmileConfig): Alarm {
  const note = 'start the broker as root, and each gets a user of its own';
  if (isolation.mode !== 'shared') {
    const summary = 'processes not isolated';
    return alarm('shared-user', {
      summary,
      remedy: [{ page: 'docs/guides/harden.md#process-isolation', note }],
      warning: `${summary}: ${note}`,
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
    warning: `${summary}; see docs/guides/run-without-root.md`,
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
  const note = `run \`setfacl -m u:${uid}:rwx ${shellWord(directory)}\`, or scrape \`listen.metrics\` instead`;
  return [
    alarm('metrics-file-denied', {
      about: [directory],
      summary,
      remedy: [{ page: 'docs/guides/monitoring.md#metrics-export', note }],
      warning: `${summary}: ${note}`,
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
