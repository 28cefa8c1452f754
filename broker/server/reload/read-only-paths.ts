/** Finds configured directories that are written, but that the broker's unit or container makes read-only. */

import { access, constants } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import type { ChildUser } from '../../../hsm-adapters/processes/child-process.ts';
import { findProfile } from '../../../hsm-adapters/profiles/profiles.ts';
import { tokenPathsOf } from '../../../hsm-adapters/supervisor/token-files.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { writablePaths } from '../../common/config/module-paths.ts';
import type { ConfiguredPath } from '../../common/config/paths.ts';
import { HIDDEN, unitWord } from '../../common/config/unit-paths.ts';
import type { LastmileConfig } from '../config/config.ts';

interface WrittenPath {
  readonly key: string;
  readonly path: string;
  /** What fails while the path is read-only. */
  readonly effect: string;
}

/**
 * These are warnings and reject no configuration: a read-only token still signs, and the fix needs a restart anyway.
 * @param workers the workers' users by token name. With them, the check also covers paths that a module only may
 * write. `status` omits those, because a working module would keep the warning for ever.
 */
export async function readOnlyPathAlarms(
  { places, tokens }: Pick<LastmileConfig, 'places' | 'tokens'>,
  workers?: ReadonlyMap<string, ChildUser | undefined>,
): Promise<readonly Alarm[]> {
  const written: WrittenPath[] = [];
  // Check sequentially: a hung call blocks one of the four pool threads that also write the audit log.
  for (const place of places) written.push(...(await writtenAt(place)));
  for (const token of tokens) written.push(...(await writtenBy(token, workers?.get(token.name))));
  const found: Alarm[] = [];
  for (const { key, path, effect } of written) {
    const obstacle = await obstacleAt(path);
    if (obstacle === undefined) continue;
    const { id, why, fix } = obstacle;
    const summary = `${key}: the broker cannot write to ${path}, so ${effect}: ${why}`;
    const remedy = [{ page: 'docs/guides/install-systemd.md#the-sandbox', note: fix }] as const;
    found.push(alarm(id, { about: [path], summary, remedy }));
  }
  return found;
}

async function writtenAt({ kind, key, path }: ConfiguredPath): Promise<readonly WrittenPath[]> {
  if (kind === 'sink-file') {
    // A sink only appends, so a writable file is enough.
    if ((await writeError(path)) === undefined) return [];
    return [{ key, path: dirname(path), effect: 'the sink receives no entries' }];
  }
  if (kind === 'metrics') return [{ key, path: dirname(path), effect: 'no metrics are written' }];
  if (kind === 'log-directory') return [{ key, path, effect: 'no audit entries are stored there' }];
  return [];
}

async function writtenBy(token: TokenConfig, worker: ChildUser | undefined): Promise<readonly WrittenPath[]> {
  const key = `tokens[${token.name}]`;
  const ofProfile = findProfile(token.profile)?.host?.directories ?? [];
  const stores = [
    ...(await tokenPathsOf(token)).filter(({ isTokens }) => isTokens),
    ...ofProfile.filter(({ holdsKeys }) => holdsKeys),
  ].map(({ path }) => path);
  const others =
    worker === undefined ? [] : [...ofProfile.map(({ path }) => path), ...writablePaths(token, worker)];
  return [...new Set([...stores, ...others])].map((path) => ({
    key,
    path,
    effect: stores.includes(path)
      ? 'the token cannot store new keys'
      : 'the module fails if it stores keys or other files there',
  }));
}

/** Returns undefined unless a mount is the obstacle. The process that writes the path reports wrong owners and modes. */
async function obstacleAt(path: string): Promise<{ id: Alarm['id']; why: string; fix: string } | undefined> {
  const own = await writeError(path);
  let nearest = own;
  for (let above = dirname(path); nearest === 'ENOENT'; above = dirname(above)) {
    nearest = await writeError(above);
  }
  const isMissing = own === 'ENOENT';
  // systemd sets this variable for every service.
  const isUnit = process.env['INVOCATION_ID'] !== undefined;
  if (isUnit && isMissing && HIDDEN.test(path)) {
    return {
      id: 'path-hidden',
      why: 'it is missing, or the unit hides it like all home and temporary directories',
      fix: 'use a directory under /var/lib/lastmile',
    };
  }
  if (nearest !== 'EROFS') return undefined;
  const create = isMissing ? 'create it, ' : '';
  const setting = `ReadWritePaths=${unitWord(path)}`;
  if (!isUnit) {
    return {
      id: 'path-read-only',
      why: 'it is read-only',
      fix: `${create}mount it writable (under systemd: \`${setting}\`), and restart the broker`,
    };
  }
  return {
    id: 'path-read-only',
    why: 'it is read-only in the unit',
    fix: `${create}add \`${setting}\` under \`[Service]\` with \`systemctl edit lastmile\`, and run \`systemctl restart lastmile\``,
  };
}

function writeError(path: string): Promise<string | undefined> {
  return access(path, constants.W_OK).then(
    () => undefined,
    (error: NodeJS.ErrnoException) => error.code,
  );
}
