import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readdir, readFile, rename, rm, rmdir, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { entryUrl } from '../../../hsm-adapters/processes/isolation.ts';
import type { ForeignObject, ForeignRequest } from './foreign-object-program.ts';

/** Manipulates an instance's SoftHSM tokens directly, as a user with shell access could. */

const INIT = fileURLToPath(entryUrl('hsm-adapters/pkcs11/doctor/token-init'));
export const MODULE = '/usr/lib/softhsm/libsofthsm2.so';

export interface TokenPlace {
  /** The instance's directory. */
  readonly directory: string;
  /** Its name in lastmile.yaml. */
  readonly token: string;
}

/**
 * Initialises another token beside the existing ones, as the worker's user.
 * @returns its serial
 */
export async function addToken(
  place: TokenPlace,
  label: string = `lastmile-${place.token}`,
): Promise<string> {
  const directory = join(place.directory, 'tokens', place.token);
  const { uid, gid } = await stat(directory);
  // Hide the existing tokens from the tool, so that it can create a second one with the same label.
  const [objects, aside] = [join(directory, 'objects'), join(directory, 'aside')];
  const there = await readdir(objects);
  await mkdir(aside);
  for (const name of there) await rename(join(objects, name), join(aside, name));
  const secret = (name: string): string => join(place.directory, 'secrets', `token-${place.token}.${name}`);
  const child = spawn(process.execPath, [INIT], {
    cwd: directory,
    env: { SOFTHSM2_CONF: 'softhsm2.conf' },
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const said: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => said.push(chunk));
  child.stdin.end(
    JSON.stringify({
      module: MODULE,
      label,
      soPinFile: secret('so-pin'),
      pinFile: secret('pin'),
      ...(process.getuid?.() === 0 ? { user: { uid, gid, groups: [] } } : {}),
    }),
  );
  const [code] = (await once(child, 'close')) as [number | null];
  for (const name of there) await rename(join(aside, name), join(objects, name));
  await rmdir(aside);
  if (code !== 0) throw new Error(`the token was not initialised: ${code}`);
  return (JSON.parse(Buffer.concat(said).toString('utf8')) as { serial: string }).serial;
}

/** Simulates a firmware flash or a replacement device: no objects remain and the serial changes. */
export async function initialiseAgain(place: TokenPlace): Promise<string> {
  await wipe(place);
  return addToken(place);
}

/** Simulates a vendor restore onto a new device: the same objects under a new 16-character serial. */
export async function restoreElsewhere(
  { directory, token }: TokenPlace,
  before: string,
  serial: string,
): Promise<void> {
  const objects = join(directory, 'tokens', token, 'objects');
  const [name] = await readdir(objects);
  const file = join(objects, name!, 'token.object');
  await writeFile(file, (await readFile(file, 'latin1')).replace(before, serial), 'latin1');
}

const FOREIGN = fileURLToPath(new URL('./foreign-object-program.ts', import.meta.url));

/**
 * Creates an object on the token as a third-party tool would. The broker may be running.
 * @returns the DER SubjectPublicKeyInfo of a key pair, otherwise an empty buffer
 */
export async function placeForeign(
  place: TokenPlace,
  object: ForeignObject,
  module: string = MODULE,
): Promise<Buffer> {
  const directory = join(place.directory, 'tokens', place.token);
  const { uid, gid } = await stat(directory);
  const request: ForeignRequest = {
    module,
    label: `lastmile-${place.token}`,
    pinFile: join(place.directory, 'secrets', `token-${place.token}.pin`),
    ...(process.getuid?.() === 0 ? { user: { uid, gid, groups: [] } } : {}),
    object,
  };
  const child = spawn(process.execPath, [FOREIGN], {
    cwd: directory,
    env: { SOFTHSM2_CONF: 'softhsm2.conf' },
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const said: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => said.push(chunk));
  child.stdin.end(JSON.stringify(request));
  const [code] = (await once(child, 'close')) as [number | null];
  if (code !== 0) throw new Error(`the object was not made: ${code}`);
  const { spki } = JSON.parse(Buffer.concat(said).toString('utf8')) as { spki: string };
  return Buffer.from(spki, 'base64');
}

/** Deletes the token and all its objects. */
export async function wipe({ directory, token }: TokenPlace): Promise<void> {
  const objects = join(directory, 'tokens', token, 'objects');
  for (const name of await readdir(objects)) await rm(join(objects, name), { recursive: true });
}
