/** The edits that an operator makes to an instance's files around a PIN change or module swap. */

import { createHash, randomInt } from 'node:crypto';
import {
  appendFileSync,
  chmodSync,
  copyFileSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { edit } from '../../fault/broker/harness.ts';
import { MODULE } from '../../integration/pkcs11/soft-token.ts';
import { typeIn } from '../commands/terminal.ts';

const secret = (directory: string, token: string, name: string): string =>
  join(directory, 'secrets', `token-${token}.${name}`);

/** `lastmile tokens …` as the operator. */
export const typeTokens = (directory: string, line: string) =>
  typeIn(directory, [
    'tokens',
    ...line.split(' '),
    '--reason',
    'routine',
    '--instance',
    directory,
    '--as',
    'operator',
  ]);

/** @returns the command's output @throws if it fails */
export async function runTokens(directory: string, line: string): Promise<string> {
  const { code, out, err } = await typeTokens(directory, line);
  if (code !== 0) throw new Error(`tokens ${line} ended with ${code}:\n${out}${err}`);
  return out;
}

/** Gives every token a `next_pin`. */
export function configureNextPins(directory: string): void {
  edit(
    join(directory, 'lastmile.yaml'),
    /^ {4}pin: \{ file: (\S+)\.pin \}/gm,
    '$&\n    next_pin: { file: $1.next-pin }',
  );
}

export function writeNextPins(directory: string, ...tokens: readonly string[]): void {
  for (const token of tokens)
    writeFileSync(secret(directory, token, 'next-pin'), `${randomInt(1e7, 1e8)}\n`, { mode: 0o600 });
}

/** After a change: the new PIN becomes `pin`, and a fresh worker logs in with it. */
export async function keepNextPins(directory: string, ...tokens: readonly string[]): Promise<void> {
  for (const token of tokens)
    copyFileSync(secret(directory, token, 'next-pin'), secret(directory, token, 'pin'));
  await runTokens(directory, `release ${tokens.join(' ')} --use pin`);
}

export const digestOf = (file: string): string =>
  createHash('sha256').update(readFileSync(file)).digest('hex');

/** Replaces the file with the same library under a new digest, as a package upgrade would. @returns the new digest */
export function installNextVersion(file: string, from: string = file): string {
  copyFileSync(from, `${file}.new`);
  appendFileSync(`${file}.new`, 'next version');
  renameSync(`${file}.new`, file);
  return digestOf(file);
}

/** A copy of SoftHSM that may be replaced, where the workers' users can read it. */
export function ownModule() {
  const place = mkdtempSync(join(tmpdir(), 'lastmile-module-'));
  chmodSync(place, 0o755);
  const file = join(place, 'libsofthsm2.so');
  copyFileSync(MODULE, file);
  return {
    file,
    configure: (directory: string) =>
      edit(join(directory, 'lastmile.yaml'), /module: \S*libsofthsm2\S*/g, `module: ${file}`),
    [Symbol.dispose]: () => rmSync(place, { recursive: true }),
  };
}
