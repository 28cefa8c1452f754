/** Remembers the policy that a user's file was made from, so that a stale file cannot undo later changes. */

import { existsSync } from 'node:fs';
import { rm, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import type { CommandLine } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { decodeForEditing } from '../../common/text/decode.ts';
import { readPolicyFile } from '../../server/policy/history.ts';
import type { CliContext } from '../shared/context.ts';

function baseFile({ cwd }: CliContext, file: string): string {
  const path = resolve(cwd, file);
  return join(dirname(path), `.${basename(path)}.base`);
}

/** Keeps a copy of `base` beside a regular file, or drops the copy. A read-only directory gets none. */
export async function recordBase(
  context: CliContext,
  file: string,
  base: Uint8Array | undefined,
): Promise<void> {
  const path = resolve(context.cwd, file);
  // The broker and the commands keep an instance's own policy current.
  if (basename(path) === 'policy.yaml' && existsSync(join(dirname(path), 'lastmile.yaml'))) return;
  if (path.startsWith('/dev/')) return;
  const stats = await stat(path).catch(() => undefined);
  if (!stats?.isFile()) return;
  const copy = baseFile(context, file);
  await Promise.allSettled([base ? replaceFile(copy, base, { throughLink: false }) : rm(copy)]);
}

/** Returns undefined if the file has no recorded base. */
export async function readBase(context: CliContext, file: string): Promise<Buffer | undefined> {
  const path = baseFile(context, file);
  return existsSync(path) ? await readPolicyFile(path) : undefined;
}

interface Versions {
  readonly base: Buffer | undefined;
  readonly active: Buffer;
  readonly content: Buffer;
}

/**
 * @param show writes the active text to another file
 * @throws CliError if the active text has changed since `base`, and the file lacks that change
 */
export function requireCurrent(
  context: CliContext,
  file: string,
  { base, active, content }: Versions,
  show: CommandLine,
): void {
  if (base === undefined || base.equals(active) || content.equals(active)) return;
  if (hasChange(wordsOf(content), wordsOf(base), wordsOf(active))) return;
  const record = baseFile(context, file);
  throw new CliError(
    EXIT.failed,
    `${file} is outdated: the policy has changed since the file was made, and the file would undo that change`,
    {
      advice: [
        `run \`${show}\`, and make your edits there; ${record} has the text that you started from`,
        `to undo the change on purpose, delete ${record}`,
      ],
    },
  );
}

function wordsOf(text: Buffer): Set<string> {
  return new Set(decodeForEditing(text, 'the policy').split(/[\s,"'[\]{}]+/));
}

/** Recognises a file that was made again from the active text. A change that only moves words cannot be recognised. */
function hasChange(file: Set<string>, base: Set<string>, active: Set<string>): boolean {
  const removed = base.difference(active);
  const added = active.difference(base);
  if (removed.size + added.size === 0) return false;
  return removed.isDisjointFrom(file) && added.isSubsetOf(file);
}
