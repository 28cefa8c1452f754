/** Remembers the policy that a user's file was made from, so that a stale file cannot undo later changes. */

import { existsSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { undoesAny } from '../../../policy/diff/undone-changes.ts';
import type { CommandLine } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { readPolicyFile } from '../../server/policy/history.ts';
import type { CliContext } from '../shared/context.ts';

function baseFile({ cwd }: CliContext, file: string): string {
  const path = resolve(cwd, file);
  return join(dirname(path), `.${basename(path)}.base`);
}

export function isInstancePolicy({ cwd }: CliContext, file: string): boolean {
  const path = resolve(cwd, file);
  return basename(path) === 'policy.yaml' && existsSync(join(dirname(path), 'lastmile.yaml'));
}

/** Keeps a copy of `base` beside a regular file. A read-only directory gets none. */
export async function recordBase(context: CliContext, file: string, base: Uint8Array): Promise<void> {
  const path = resolve(context.cwd, file);
  // The broker and the commands keep an instance's own policy current.
  if (isInstancePolicy(context, file)) return;
  if (path.startsWith('/dev/')) return;
  const stats = await stat(path).catch(() => undefined);
  if (!stats?.isFile()) return;
  await Promise.allSettled([replaceFile(baseFile(context, file), base, { throughLink: false })]);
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
  if (!undoesAny(content, active, [base])) return;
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
