/** Writes an output whose name the user did not choose, such as FILE.sig, without destroying another tool's file. */

import { closeSync, lstatSync, mkdirSync, openSync, rmSync, type Stats, writeFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { uninterrupted } from '../../common/fs/unfinished-files.ts';
import type { CliContext } from '../shared/context.ts';
import { cannotWrite } from '../shared/output-target.ts';
import { readFileBytes, writeOutput } from './files.ts';

export interface OutputForm {
  /** What such a file is called in messages, such as `signature`. */
  readonly noun: string;
  readonly maxBytes: number;
  /** True if Lastmile writes such content. */
  readonly matches: (content: Buffer) => boolean;
}

export interface DerivedOutput {
  readonly path: string;
  readonly form: OutputForm;
}

/** Call it before anything is signed or sent for approval. @throws CliError unless the output may be written */
export async function checkDerivedOutput(context: CliContext, output: DerivedOutput): Promise<void> {
  createDirectoryOf(context, output.path);
  await describeReplaced(context, output);
  context.outputs?.addOutput(output.path, `the ${output.form.noun}`);
}

function createDirectoryOf({ cwd }: CliContext, file: string): void {
  try {
    mkdirSync(dirname(resolve(cwd, file)), { recursive: true });
  } catch (cause) {
    throw cannotWrite(file, cause);
  }
}

/** Checks again, because a file may have appeared during the wait for votes. Reports what it replaces. */
export async function writeDerivedOutput(
  context: CliContext,
  output: DerivedOutput,
  ...content: Uint8Array[]
): Promise<void> {
  if (await uninterrupted(async () => createFile(context, output.path, content))) return;
  createDirectoryOf(context, output.path);
  const replaced = await describeReplaced(context, output);
  await writeOutput(context, output.path, content);
  if (replaced !== undefined) context.warn?.(`replaced \`${output.path}\`, ${replaced}`);
}

/**
 * Returns false unless the name was free and could be created. No old content is at stake then, so this needs no
 * temporary file. It blocks, because trips to the thread pool would cost more than a signature.
 */
function createFile({ cwd }: CliContext, file: string, content: readonly Uint8Array[]): boolean {
  const path = resolve(cwd, file);
  let descriptor: number;
  try {
    descriptor = openSync(path, 'wx', 0o644);
  } catch {
    return false;
  }
  try {
    using _closing = { [Symbol.dispose]: () => closeSync(descriptor) };
    for (const piece of content) writeFileSync(descriptor, piece);
    return true;
  } catch (cause) {
    rmSync(path, { force: true });
    throw cannotWrite(file, cause);
  }
}

function statusOf({ cwd }: CliContext, file: string): Stats | undefined {
  try {
    return lstatSync(resolve(cwd, file), { throwIfNoEntry: false });
  } catch (cause) {
    throw cannotWrite(file, cause);
  }
}

/** Returns undefined if the name is free. @throws CliError if its file must be kept */
async function describeReplaced(context: CliContext, output: DerivedOutput): Promise<string | undefined> {
  const { path, form } = output;
  const status = statusOf(context, path);
  if (status === undefined) return undefined;
  // The target of a link may be the output of another input.
  if (status.isSymbolicLink()) throw occupied(output, 'a symbolic link');
  if (!status.isFile()) throw occupied(output, 'not a regular file');
  if (status.size === 0) return 'an empty file';
  const isOwn =
    status.size <= form.maxBytes && form.matches(await readFileBytes(context, path, form.maxBytes));
  if (!isOwn) throw occupied(output, `not a ${form.noun} in a form that Lastmile writes`);
  return `an earlier ${form.noun}`;
}

function occupied({ path, form }: DerivedOutput, what: string): CliError {
  return new CliError(EXIT.usage, `the ${form.noun} would overwrite \`${path}\`, which is ${what}`, {
    advice: 'move that file, or choose another directory with --out-dir',
  });
}
