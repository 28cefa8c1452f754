/** Writes and updates the client profiles of a development instance. */

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { decodeText, InputFileError } from '../../base/decode.ts';
import { createFile, isFileMissing, replaceFile } from '../../common/fs/replace-file.ts';
import { readBytes } from '../../common/text/read-file.ts';
import type { ClientProfile, ConnectionSettings } from '../instance/client-profile.ts';
import { BROKER_DNS_NAME } from '../instance/client-profile.ts';
import { InitError } from '../instance/init-error.ts';
import { BROKER_ID } from './demo-identities.ts';

/** Marks a managed profile. Removing the field stops the broker from updating the file. */
const MAINTAINED =
  'the broker rewrites this file to match lastmile.yaml: remove this line to manage the file yourself';

export function loopbackConnectionSettings(ports: {
  readonly workloadsPort: number;
  readonly controlPort: number;
}): ConnectionSettings {
  return {
    target: `127.0.0.1:${ports.workloadsPort}`,
    control: `127.0.0.1:${ports.controlPort}`,
    brokerId: BROKER_ID,
    brokerDnsName: BROKER_DNS_NAME,
    trustBundle: 'pki/ca.crt',
  };
}

/** Writes the profile for `pki/<name>.crt`. @throws InitError (`NAME_TAKEN`) instead of overwriting one */
export async function createClientProfile(
  directory: string,
  name: string,
  reach: ConnectionSettings,
): Promise<void> {
  const profile: ClientProfile = {
    ...reach,
    certificate: `pki/${name}.crt`,
    key: `pki/${name}.key`,
    maintained: MAINTAINED,
  };
  if (!(await createFile(fileOf(directory, name), text(profile)))) {
    throw new InitError('NAME_TAKEN', `the profile client/${name}.json already exists: choose another name`);
  }
}

/** A profile is managed if it has `maintained` or is an unedited legacy one. Returns the changed profiles' names. */
export async function updateManagedProfiles(
  directory: string,
  reach: ConnectionSettings,
): Promise<readonly string[]> {
  const changed: string[] = [];
  for (const name of await profileNames(directory)) {
    const bytes = await readBytes(fileOf(directory, name));
    const profile = parseManagedProfile(bytes, name);
    if (profile === undefined) continue;
    const { target, control, brokerId, brokerDnsName, trustBundle, maintained, ...own } = profile;
    const next = text({ ...reach, ...own, maintained: MAINTAINED });
    if (next === bytes.toString('utf8')) continue;
    if (await replaceFile(fileOf(directory, name), next, { expected: bytes })) changed.push(name);
  }
  return changed;
}

export async function managedProfileAddresses(
  directory: string,
): Promise<{ readonly workloads: string; readonly control: string } | undefined> {
  for (const name of await profileNames(directory)) {
    const { target, control } = parseManagedProfile(await readBytes(fileOf(directory, name)), name) ?? {};
    if (typeof target === 'string' && typeof control === 'string') return { workloads: target, control };
  }
  return undefined;
}

function fileOf(directory: string, name: string): string {
  return join(directory, 'client', `${name}.json`);
}

async function profileNames(directory: string): Promise<readonly string[]> {
  try {
    const files = await readdir(join(directory, 'client'), { withFileTypes: true });
    return files
      .filter((file) => file.isFile() && file.name.endsWith('.json'))
      .map((file) => file.name.slice(0, -'.json'.length));
  } catch (error) {
    if (isFileMissing(error)) return [];
    throw error;
  }
}

function parseManagedProfile(bytes: Buffer, name: string): Record<string, unknown> | undefined {
  let parsed: unknown;
  try {
    parsed = JSON.parse(decodeText(bytes, name));
  } catch (error) {
    if (!(error instanceof SyntaxError || error instanceof InputFileError)) throw error;
    return undefined;
  }
  if (typeof parsed !== 'object' || parsed === null) return undefined;
  const profile = parsed as Record<string, unknown>;
  return typeof profile['maintained'] === 'string' || isLegacyProfile(profile, name) ? profile : undefined;
}

/** True for an unedited profile that predates the `maintained` field. Only the ports varied in those profiles. */
function isLegacyProfile(profile: Record<string, unknown>, name: string): boolean {
  const { target, control, ...rest } = profile;
  const {
    target: _,
    control: __,
    ...expected
  } = loopbackConnectionSettings({ workloadsPort: 0, controlPort: 0 });
  return (
    [target, control].every((address) => /^127\.0\.0\.1:\d{1,5}$/.test(String(address))) &&
    isDeepStrictEqual(rest, { ...expected, certificate: `pki/${name}.crt`, key: `pki/${name}.key` })
  );
}

function text(profile: ClientProfile | Record<string, unknown>): string {
  return `${JSON.stringify(profile, null, 2)}\n`;
}
