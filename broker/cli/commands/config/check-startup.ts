/** Checks that the broker's user has the privileges and the file access that a configuration needs. */

import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import type { ConfiguredPath, ConfiguredPathKind } from '../../../common/config/paths.ts';
import { CliError } from '../../../common/errors/cli-error.ts';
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

/**
 * Fails only if it can check for the user in `isolation.uid`. Otherwise this process may not be the broker's user, as
 * in a CI job, so the problems are warnings. Returns the warnings. @throws CliError, ConfigError
 */
export function checkStartup(config: LastmileConfig, candidate: string): readonly string[] {
  const uid = process.getuid?.();
  const user = config.isolation.user?.uid;
  if (user !== undefined && (uid === 0 || uid === user)) return requireAccess(config, candidate);
  try {
    return requireAccess(config, candidate);
  } catch (error) {
    if (!(error instanceof CliError || error instanceof ConfigError)) throw error;
    const advice = error instanceof CliError && error.advice !== undefined ? `; ${error.advice}` : '';
    return [`user id ${uid} could not start this broker: ${error.message}${advice}`];
  }
}

function requireAccess(config: LastmileConfig, candidate: string): readonly string[] {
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
      `user id ${uid} cannot ${denied}: give that user or its group access, also to the parent directories`,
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
