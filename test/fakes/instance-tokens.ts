import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readdir, readFile, rename, rm, rmdir, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { entryUrl } from '../../hsm-adapters/processes/isolation.ts';
import type { ForeignObject, ForeignRequest } from './foreign-object-program.ts';

/** The SoftHSM tokens of a whole instance, as somebody with a shell on the machine has them. */

const INIT = fileURLToPath(entryUrl('hsm-adapters/pkcs11/doctor/token-init'));
export const MODULE = '/usr/lib/softhsm/libsofthsm2.so';

export interface TokenPlace {
  /** Of the instance. */
  readonly directory: string;
  /** Its name in lastmile.yaml. */
  readonly token: string;
}

/**
 * One more token beside what is there, as the worker's own user.
 *
 * @returns its serial
 */
export async function addToken(
  place: TokenPlace,
  label: string = `lastmile-${place.token}`,
): Promise<string> {
  const directory = join(place.directory, 'tokens', place.token);
  const { uid, gid } = await stat(directory);
  // Two tokens may have one label; the tool that makes them does not see the first, and so makes the second.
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

/** What a flash of firmware, or a new device with the old name, does: nothing is left, and the serial is another. */
export async function initialiseAgain(place: TokenPlace): Promise<string> {
  await wipe(place);
  return addToken(place);
}

/** What a vendor's restore onto a new device leaves: the same objects under another serial, of 16 characters like the one before. */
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
 * An object on the token as somebody else's tool leaves it; the broker may be running.
 *
 * @returns SubjectPublicKeyInfo of a key pair, DER; empty for others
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

/** Everything on the token is gone, and the token itself. */
export async function wipe({ directory, token }: TokenPlace): Promise<void> {
  const objects = join(directory, 'tokens', token, 'objects');
  for (const name of await readdir(objects)) await rm(join(objects, name), { recursive: true });
}
