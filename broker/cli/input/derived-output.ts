/** Writes an output whose name the user did not choose, such as FILE.sig, without destroying another tool's file. */

import { lstat, mkdir } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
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
  await createDirectoryOf(context, output.path);
  await describeReplaced(context, output);
  context.outputs?.addOutput(output.path, `the ${output.form.noun}`);
}

async function createDirectoryOf({ cwd }: CliContext, file: string): Promise<void> {
  await mkdir(dirname(resolve(cwd, file)), { recursive: true }).catch((cause: unknown) => {
    throw cannotWrite(file, cause);
  });
}

/** Checks again, because a file may have appeared during the wait for votes. Reports what it replaces. */
export async function writeDerivedOutput(
  context: CliContext,
  output: DerivedOutput,
  content: Uint8Array,
): Promise<void> {
  await createDirectoryOf(context, output.path);
  const replaced = await describeReplaced(context, output);
  await writeOutput(context, output.path, [content]);
  if (replaced !== undefined) context.warn?.(`replaced \`${output.path}\`, ${replaced}`);
}

/** Returns undefined if the name is free. @throws CliError if its file must be kept */
async function describeReplaced(context: CliContext, output: DerivedOutput): Promise<string | undefined> {
  const { path, form } = output;
  const status = await lstat(resolve(context.cwd, path)).catch((cause: NodeJS.ErrnoException) => {
    if (cause.code === 'ENOENT') return undefined;
    throw cannotWrite(path, cause);
  });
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
