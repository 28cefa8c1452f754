/** Builds the warnings of a broker whose processes share one user. */

import { accessSync, constants } from 'node:fs';
import { dirname } from 'node:path';
import { shellWord } from '../../common/command-hint.ts';
import type { LastmileConfig } from '../config/config.ts';

export function notIsolatedWarning({ isolation }: LastmileConfig): string {
  if (isolation.mode !== 'shared') {
    return 'processes not isolated: start the broker as root, and each gets a user of its own';
  }
  return "processes not isolated: `isolation.mode` is `shared`, so only Node's permissions confine the children; see docs/guides/run-without-root.md";
}

/** A root broker writes to the node exporter's directory through CAP_DAC_OVERRIDE. Any other user needs a grant. */
export function metricsFileWarnings(
  { isolation, places }: LastmileConfig,
  isDenied: (directory: string) => boolean = isDeniedToThisProcess,
): readonly string[] {
  const file = places.find(({ kind }) => kind === 'metrics');
  if (file === undefined || isolation.mode !== 'shared') return [];
  const directory = dirname(file.path);
  if (!isDenied(directory)) return [];
  const uid = isolation.user?.uid ?? process.getuid?.();
  return [
    `${file.key}: user id ${uid} cannot write to ${directory}: run \`setfacl -m u:${uid}:rwx ${shellWord(directory)}\`, or scrape \`listen.metrics\` instead`,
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
