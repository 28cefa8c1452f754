/** Checks what a module needs from the host: readable files, writable directories, groups and variables. */

import { readFile, stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { Profile, ProfileOverrides } from '../../../../hsm-adapters/profiles/profile.ts';
import { findProfile, PROFILES } from '../../../../hsm-adapters/profiles/profiles.ts';
import {
  currentUser,
  type FileAccessProblem,
  findAccessProblems,
  tokenPathsOf,
} from '../../../../hsm-adapters/supervisor/token-files.ts';
import type { DoctorVerdict } from '../../shared/doctor-report.ts';
import { unwritableTokenWarning } from '../../shared/token-store.ts';
import type { DoctorTarget } from './target.ts';

const MAX_CONFIGURATION_BYTES = 65_536;

/**
 * A module reads its files whichever profile is configured, so this checks those of every profile that may describe it.
 * With `isTokenMissing`, it also follows the paths in the module's configuration files, not all of which it needs.
 */
export async function accessProblems(
  target: DoctorTarget,
  likely: readonly string[],
  isTokenMissing: boolean,
): Promise<readonly FileAccessProblem[]> {
  const byVariable = [...PROFILES.values()]
    .filter(
      ({ tokenDirectory }) => tokenDirectory !== undefined && tokenDirectory.variable in target.environment,
    )
    .map(({ name }) => name);
  const problems: FileAccessProblem[] = [];
  for (const profile of new Set([...likely, ...byVariable])) {
    const place = { ...target, profile };
    problems.push(...(await findAccessProblems(place, target.user)));
    const paths = (findProfile(profile)?.host?.directories ?? []).map(({ path }) => path);
    if (isTokenMissing)
      for (const { path } of await tokenPathsOf(place))
        paths.push(...(await pathsIn(path, target.directory)));
    for (const path of paths)
      problems.push(...(await problemsAt(target, path, 'read')).filter(({ is }) => is === 'closed'));
  }
  return [...new Map(problems.map((problem) => [problem.path, problem])).values()];
}

function problemsAt(target: DoctorTarget, path: string, purpose: 'read' | 'write') {
  return findAccessProblems({ ...target, profile: 'generic', environment: { path } }, target.user, purpose);
}

/** Returns the values of a configuration file's settings that name existing files. */
async function pathsIn(file: string, directory: string): Promise<readonly string[]> {
  const statOf = (path: string) => stat(path).catch(() => undefined);
  const stats = await statOf(file);
  if (stats?.isFile() !== true || stats.size > MAX_CONFIGURATION_BYTES) return [];
  // `findAccessProblems` reports the file itself if it is unreadable.
  const text = await readFile(file, 'utf8').catch(() => '');
  const paths: string[] = [];
  for (const [, value = ''] of text.matchAll(/^[^#;\n=:]+[=:][ \t]*["']?([\w./@+-]*\w[\w./@+-]*)/gm))
    if ((await statOf(resolve(directory, value))) !== undefined) paths.push(value);
  return paths;
}

/** Describes the profile's host requirements that the target does not meet, and those that a deployment must keep. */
export async function hostFindings(target: DoctorTarget, { name, host }: Profile): Promise<string[]> {
  const findings: string[] = [];
  for (const group of host?.groups ?? [])
    if (!target.groups.includes(group))
      findings.push(
        `profile \`${name}\` expects the worker in the group ${group}: create it, and list it in --group or \`groups\``,
      );
  for (const [variable, value] of Object.entries(host?.environment ?? {}))
    if (!(variable in target.environment))
      findings.push(`profile \`${name}\` needs ${variable}=${value}: add it to the token’s \`environment\``);
  for (const { path, holdsKeys } of host?.directories ?? []) {
    const need = holdsKeys
      ? 'stores its keys there, so it must also persist and be backed up'
      : 'writes its logs or state there';
    const problem = (await problemsAt(target, path, 'write'))[0]?.says;
    findings.push(
      `${path} must be writable in the systemd unit or container: the module ${need}${problem === undefined ? '' : `; ${problem}`}`,
    );
  }
  if (
    (target.overrides as ProfileOverrides | undefined)?.deepBind === false &&
    (await readFile(target.module).catch(() => undefined))?.includes('libcrypto.so')
  )
    findings.push(
      'the module links libcrypto, and with `deep_bind: false` it runs on Node’s OpenSSL instead of its own: remove that override, unless the module fails without it',
    );
  return findings;
}

/** Says nothing once a key was created, because the unwritable directories then belong to other tokens. */
export function unwritableStoreFindings(
  target: DoctorTarget,
  profile: string,
  verdict: DoctorVerdict | undefined,
): string[] {
  if (verdict?.keys !== 'created') return [];
  if (verdict.algorithms.some(({ failedAt }) => failedAt !== 'create')) return [];
  const warning = unwritableTokenWarning({ ...target, profile, user: target.user ?? currentUser() });
  return warning === undefined ? [] : [warning];
}
