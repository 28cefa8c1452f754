/** Drains, zeroises and readmits a token of a running instance, as in a firmware update. */

import { setTimeout as pause } from 'node:timers/promises';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, runLastmile } from '../../fakes/instance/instance.ts';
import { initialiseAgain } from '../../fakes/instance/instance-tokens.ts';

type Instance = Pick<RunningInstance, 'directory'>;

const tokens = ({ directory }: Instance, ...args: readonly string[]): Promise<string> =>
  runLastmile([
    'tokens',
    ...args,
    '--reason',
    'firmware update',
    '--instance',
    directory,
    '--as',
    'operator',
  ]);

/** Drains the token and reinitialises it, empty and with a new serial. @returns the value for `tokens readmit --accept` */
export async function zeroise(instance: Instance, admin: ControlClient, token: string): Promise<string> {
  await tokens(instance, 'drain', token, '--wait');
  const { firmware, mode } = (await admin.admin('ListTokens', {})).tokens.find(({ name }) => name === token)!;
  return `${await initialiseAgain({ directory: instance.directory, token })}/${firmware}/${mode}`;
}

/** Readmits the token with the shortest overlap that each key allows. @returns the command's output */
export function readmit(instance: Instance, token: string, device: string): Promise<string> {
  return tokens(instance, 'readmit', token, '--accept', device, '--overlap', '0s', '--keep', '0s');
}

/** Lists, as `key@version`, the active versions with fewer live replicas than the key's first version was created with. */
export async function belowReplicaCount(admin: ControlClient): Promise<readonly string[]> {
  const { keys } = await admin.admin('ListKeyVersions', {});
  const wanted = new Map(keys.toReversed().map(({ key, madeWith }) => [key, madeWith]));
  const inUse = new Map(keys.filter(({ state }) => state === 'active').map((one) => [one.key, one]));
  return [...inUse.values()]
    .filter(({ key, replicas }) => replicas.filter((one) => one.state === 'live').length < wanted.get(key)!)
    .map(({ key, version }) => `${key}@${version}`);
}

/** Zeroises and readmits the token, and waits for the new versions. @throws if a key is left below its replica count */
export async function zeroiseAndReadmit(
  instance: Instance,
  admin: ControlClient,
  token: string,
): Promise<void> {
  await readmit(instance, token, await zeroise(instance, admin, token));
  while ((await admin.admin('ListRotations', {})).rotations.length > 0) await pause(200);
  const short = await belowReplicaCount(admin);
  if (short.length > 0) throw new Error(`below their replica count: ${short.join(', ')}`);
}
