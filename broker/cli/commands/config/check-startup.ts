/** Checks that the broker's user has the privileges and the file access that a configuration needs. */

import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import type { ConfiguredPath, ConfiguredPathKind } from '../../../common/config/paths.ts';
import { ConfigError, issueAt, type LastmileConfig } from '../../../server/config/config.ts';
import { brokerMay, serviceUserFor } from '../../../server/config/service-user.ts';
import { requireStartable } from '../../../server/preconditions.ts';
import { metricsFileWarnings } from '../../../server/status/shared-user.ts';

/** The broker starts without access to these, and a token may reach them through its `groups`. */
const UNCHECKED: readonly ConfiguredPathKind[] = [
  'metrics',
  'sink-file',
  'module',
  'module-variable',
  'token-directory',
  'token-log',
  'pin-command',
];

/** Checks for this process's user, or as root for the one in `isolation.uid`. Returns warnings. @throws CliError, ConfigError */
export function checkStartup(config: LastmileConfig, candidate: string): readonly string[] {
  const user = serviceUserFor(config);
  if (user === undefined) requireStartable(config);
  if (config.isolation.mode !== 'shared') return [];
  const uid = user?.uid ?? process.getuid?.();
  const issues = config.places.flatMap((place) => {
    const denied = deniedAccess(config, place);
    if (denied === undefined) return [];
    return issueAt(
      config,
      place,
      `user id ${uid} cannot ${denied}: make that user its owner, and let it enter the parent directories`,
      candidate,
    );
  });
  if (issues.length > 0) throw new ConfigError(issues);
  return metricsFileWarnings(config, (directory) => !brokerMay(config, 'write', directory));
}

function deniedAccess(config: LastmileConfig, { kind, path }: ConfiguredPath): string | undefined {
  if (kind === 'state-directory' || kind === 'log-directory') {
    let nearest = path;
    while (!existsSync(nearest)) nearest = dirname(nearest);
    return brokerMay(config, 'write', nearest) ? undefined : `write to ${path}`;
  }
  if (UNCHECKED.includes(kind) || !existsSync(path)) return undefined;
  return brokerMay(config, 'read', path) ? undefined : `read ${path}`;
}
