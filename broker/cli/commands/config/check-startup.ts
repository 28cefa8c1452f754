/** Checks that the broker's user has the privileges and the file access that a configuration needs. */

import { existsSync, type Stats, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { warningsOf } from '../../../common/alarms/alarm.ts';
import { mustBeReadable } from '../../../common/config/file-checks.ts';
import type { ConfiguredPath } from '../../../common/config/paths.ts';
import { CliError } from '../../../common/errors/cli-error.ts';
import { BACKUP_PROFILE } from '../../../common/fs/broker-files.ts';
import { deniedMessage } from '../../../common/fs/file-content.ts';
import type { Owner } from '../../../common/fs/replace-file.ts';
import { ConfigError, issueAt, type LastmileConfig } from '../../../server/config/config.ts';
import { brokerMay, serviceUserFor } from '../../../server/config/service-user.ts';
import { requireStartable } from '../../../server/preconditions.ts';
import { metricsFileAlarms } from '../../../server/status/shared-user.ts';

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
  const unreadable = unreadablePlaces(config).map((place) =>
    issueAt(config, place, deniedMessage(place.path, config.file, uid), candidate),
  );
  const unwritable = config.places
    .filter((place) => isUnwritableData(config, place))
    .map((place) => {
      const message = `user id ${uid} cannot write to ${place.path}: give that user or its group access, also to the parent directories`;
      return issueAt(config, place, message, candidate);
    });
  const issues = [...unreadable, ...unwritable];
  if (issues.length > 0) throw new ConfigError(issues);
  return [
    ...warningsOf(metricsFileAlarms(config, (directory) => !brokerMay(config, 'write', directory))),
    ...backupProfileWarnings(config),
  ];
}

/** Returns the existing inputs that the broker's user cannot read. */
export function unreadablePlaces(config: LastmileConfig): readonly ConfiguredPath[] {
  const inputs = config.places.filter((place) => mustBeReadable(place) && existsSync(place.path));
  return inputs.filter(({ path }) => !brokerMay(config, 'read', path));
}

function isUnwritableData(config: LastmileConfig, { kind, path }: ConfiguredPath): boolean {
  if (kind !== 'state-directory' && kind !== 'log-directory') return false;
  let nearest = path;
  while (!existsSync(nearest)) nearest = dirname(nearest);
  return !brokerMay(config, 'write', nearest);
}

/** The backup's unit mounts these files past their closed directory, so only their own modes count. */
export function backupProfileWarnings(config: LastmileConfig): readonly string[] {
  const user = serviceUserFor(config);
  if (user === undefined) return [];
  const files = BACKUP_PROFILE.map((name) => join(config.directory, name)).filter(existsSync);
  const closed = files.filter((file) => !modeLetsRead(statSync(file), user));
  if (closed.length === 0) return [];
  return [`the nightly backup fails: ${deniedMessage(closed.join(', '), config.file, user.uid)}`];
}

function modeLetsRead({ uid, gid, mode }: Stats, user: Owner): boolean {
  if (uid === user.uid) return (mode & 0o400) !== 0;
  if (gid === user.gid) return (mode & 0o040) !== 0;
  return (mode & 0o004) !== 0;
}
