/** Decides where `sign-files` writes, and finds what would be lost there before anyone is asked to vote. */

import { access, constants, mkdir, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { checkDerivedOutput, type DerivedOutput } from '../input/derived-output.ts';
import type { ReleaseFile } from '../input/release-files.ts';
import type { CliContext } from '../shared/context.ts';
import { PROOF_FORM } from './proof-file.ts';
import { dropSidecars, sidecarsOf } from './sidecars.ts';
import { SIGNATURE_FORM } from './signature-form.ts';

interface OutputFlags {
  readonly outDir?: string | undefined;
  readonly proof?: boolean | undefined;
}

export function signatureOutput(file: string, { outDir }: OutputFlags): DerivedOutput {
  return { path: sidecarsOf(file, outDir).signature, form: SIGNATURE_FORM };
}

export function proofOutput(file: string, { outDir }: OutputFlags): DerivedOutput {
  return { path: sidecarsOf(file, outDir).proof, form: PROOF_FORM };
}

function outputsOf(file: string, flags: OutputFlags): DerivedOutput[] {
  const signature = signatureOutput(file, flags);
  return flags.proof === true ? [signature, proofOutput(file, flags)] : [signature];
}

/** `dist/*` also matches the outputs of an earlier attempt. `checkOutputs` refuses those that are another tool's. */
export function withoutOutputs(context: CliContext, names: readonly string[], flags: OutputFlags): string[] {
  if (flags.outDir !== undefined) return [...names];
  return dropSidecars(context.cwd, names, (name) => outputsOf(name, flags).map(({ path }) => path));
}

/** Creates the outputs' directories. @throws CliError if an output of `files` cannot be written without a loss */
export async function checkOutputs(
  context: CliContext,
  files: readonly ReleaseFile[],
  listed: readonly ReleaseFile[],
  flags: OutputFlags,
): Promise<void> {
  const taken = new Map<string, string>();
  for (const { path, name } of listed) taken.set(await identityOf(context, path), `\`${name}\``);
  for (const file of files) {
    for (const output of outputsOf(file.path, flags)) {
      await requireWritable(dirname(resolve(context.cwd, output.path)));
      const identity = await identityOf(context, output.path);
      const other = taken.get(identity);
      if (other !== undefined) {
        throw new CliError(
          EXIT.usage,
          `the ${output.form.noun} of \`${file.name}\` would overwrite ${other}`,
        );
      }
      taken.set(identity, `that of \`${file.name}\``);
      await checkDerivedOutput(context, output);
    }
  }
}

/** Is the same for all paths that lead to one file through symbolic or hard links, even before it exists. */
async function identityOf({ cwd }: CliContext, file: string): Promise<string> {
  const path = resolve(cwd, file);
  const status = await stat(path, { bigint: true }).catch(() => undefined);
  if (status !== undefined) return `${status.dev}:${status.ino}`;
  const directory = await realpath(dirname(path)).catch(() => dirname(path));
  return join(directory, basename(path));
}

async function requireWritable(directory: string): Promise<void> {
  await mkdir(directory, { recursive: true })
    .then(() => access(directory, constants.W_OK))
    .catch((cause: NodeJS.ErrnoException) => {
      throw new CliError(EXIT.failed, `cannot write to \`${directory}\`: ${cause.code}`, { cause });
    });
}
