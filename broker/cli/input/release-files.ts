/** Finds the files of `lastmile sign-files` on disk, and checks them against their checksum list. */

import { createCipheriv, createHash, type Hash, randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { dirname, isAbsolute, join, relative, resolve } from 'node:path';
import { ManifestError, parseManifest } from '../../approvals/request/manifest.ts';
import { decodeText } from '../../base/decode.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { inputName } from '../../common/text/input-name.ts';
import type { CliContext } from '../shared/context.ts';
import { type ListedFile, parseChecksumList } from './checksum-list.ts';
import { readInput } from './files.ts';
import { openRegularFile } from './regular-file.ts';

export interface ReleaseFile extends ListedFile {
  /** Relative to the working directory. */
  readonly path: string;
}

export const MAX_LIST_FILE_BYTES = 4 << 20;

/**
 * A file is read again before it is signed, because its size and times can hide a change. It is then compared by its
 * GMAC, which costs much less than a hash. The key and the tags stay in this process, so nobody can aim for a collision.
 */
const TAG_KEY = randomBytes(16);
const TAG_NONCE = Buffer.alloc(12);
/** The tags of the files that were found to have their digests. */
const tags = new WeakMap<ReleaseFile, string>();

/** Returns the files in name order, so that a retried job makes the same list. */
export async function hashFiles(
  context: CliContext,
  names: readonly string[],
  hash: string,
): Promise<ReleaseFile[]> {
  const files: ReleaseFile[] = [];
  for (const name of names.toSorted()) {
    const { digest, tag } = await digestOf(context, name, hash);
    const file = { name, path: localPath(context, name), digest };
    tags.set(file, tag);
    files.push(file);
  }
  return files;
}

export async function readList(context: CliContext, list: string): Promise<ReleaseFile[]> {
  const listed = listedIn(await readInput(context, list, MAX_LIST_FILE_BYTES), list);
  return listed.map((file) => ({ ...file, path: locate(context, file.name, dirname(list)) }));
}

/** Reads any form that `--list` accepts. @throws CliError with exit code 2 */
export function listedIn(content: Uint8Array, list: string): ListedFile[] {
  const listed = parseChecksumList(decodeText(content, inputName(list)), inputName(list));
  if (listed.length === 0) throw new CliError(EXIT.usage, `${inputName(list)} lists no files`);
  return listed;
}

/** Looks beside the list, then in the working directory. PowerShell lists another machine's full paths: try their ends. */
function locate(context: CliContext, name: string, directory: string): string {
  const parts = name.split(/[\\/]/);
  const isFull = isAbsolute(name) || /^(?:\w:|\\)\\/.test(name);
  const ends = parts.map((_part, i) => join(...parts.slice(i))).slice(0, isFull ? undefined : 1);
  const found = [name, ...ends]
    .flatMap((end) => [resolve(context.cwd, directory, end), resolve(context.cwd, end)])
    .find((path) => existsSync(path));
  return localPath(context, found ?? name);
}

/** @throws CliError if one of `names` is not listed */
export function selectFiles(
  context: CliContext,
  listed: readonly ReleaseFile[],
  names: readonly string[],
): ReleaseFile[] {
  const byPath = new Map(listed.map((file) => [file.path, file]));
  return names.map((name) => {
    const file = byPath.get(localPath(context, name));
    if (file === undefined) throw new CliError(EXIT.usage, `\`${name}\` is not in the list`);
    return file;
  });
}

/** Returns the list in the form that approvers see and sign. */
export function formatList(files: readonly ListedFile[]): Buffer {
  // A line feed in a name must not start another line. The parser refuses a carriage return.
  return Buffer.from(files.map(({ digest, name }) => `${digest}  ${name.replaceAll('\n', '\r')}\n`).join(''));
}

/** Like `formatList`. @throws CliError if the broker or the gate would refuse the list */
export function manifestOf(files: readonly ListedFile[]): Buffer {
  const list = formatList(files);
  try {
    parseManifest(list);
  } catch (error) {
    throw error instanceof ManifestError ? new CliError(EXIT.usage, error.message) : error;
  }
  return list;
}

export function hashNameOf({ digest }: ListedFile): string {
  return `sha${digest.length * 4}`;
}

/** @throws CliError with exit code 4 if the file no longer has its listed digest */
export async function requireUnchanged(context: CliContext, file: ReleaseFile): Promise<void> {
  if (tags.has(file) && tags.get(file) === (await tagOf(context, file.path))) return;
  const { digest, tag } = await digestOf(context, file.path, hashNameOf(file));
  if (digest !== file.digest)
    throw new CliError(
      EXIT.unverified,
      `\`${file.path}\` has changed: its digest is ${digest}, and the list has ${file.digest}`,
      {
        advice: 'restore the file, or make a new list, which needs a new approval',
      },
    );
  tags.set(file, tag);
}

async function digestOf(context: CliContext, path: string, algorithm: string) {
  const hash = createHash(algorithm);
  const tag = await tagOf(context, path, hash);
  return { digest: hash.digest('hex'), tag };
}

/** Also feeds `hash`, so that both are of the same bytes. */
async function tagOf(context: CliContext, path: string, hash?: Hash): Promise<string> {
  // A pipe would seem to have changed when it is read again.
  const file = await openRegularFile(context, path);
  const gmac = createCipheriv('aes-128-gcm', TAG_KEY, TAG_NONCE);
  await file.lendRest((piece) => {
    gmac.setAAD(piece);
    hash?.update(piece);
  });
  gmac.final();
  return gmac.getAuthTag().toString('hex');
}

function localPath({ cwd }: CliContext, name: string): string {
  return relative(cwd, resolve(cwd, name));
}
