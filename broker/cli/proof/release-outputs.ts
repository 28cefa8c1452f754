/** Decides where `sign-files` writes, and finds what would be lost there before anyone is asked to vote. */

import { resolve } from 'node:path';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { dropSidecars, sidecarsOf } from '../../evidence/proof/sidecars.ts';
import { checkDerivedOutput, type DerivedOutput } from '../input/derived-output.ts';
import type { ReleaseFile } from '../input/release-files.ts';
import type { CliContext } from '../shared/context.ts';
import { targetId } from '../shared/output-target.ts';
import { PROOF_FORM } from './proof-reader.ts';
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
  const taken = new Map<string | undefined, string>();
  for (const { path, name } of listed) taken.set(targetId(resolve(context.cwd, path)), `\`${name}\``);
  // A listed name that is a directory or a device is no output's file.
  taken.delete(undefined);
  for (const file of files) {
    for (const output of outputsOf(file.path, flags)) {
      const id = targetId(resolve(context.cwd, output.path));
      const other = taken.get(id);
      if (other !== undefined) {
        throw new CliError(
          EXIT.usage,
          `the ${output.form.noun} of \`${file.name}\` would overwrite ${other}`,
        );
      }
      taken.set(id, `that of \`${file.name}\``);
      await checkDerivedOutput(context, output);
    }
  }
}
