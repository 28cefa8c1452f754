/** Defines `--origins` and `--origins-key`, and verifies the signed list of origins. */

import { TlogError } from '../../audit/tlog/hash.ts';
import { type OriginList, verifyOriginList } from '../../audit/tlog/heads/origins.ts';
import { parseVerifierKey } from '../../audit/tlog/note.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';
import { repeatable } from './arguments.ts';
import { readTextFile } from './files.ts';
import { readVerifierKeys } from './verifier-key.ts';

const MAX_LIST_BYTES = 1024 * 1024;

export const ORIGINS_KEY = {
  '--origins-key <vkey>': repeatable('the key that signed the list of origins, or @FILE'),
};

export const ORIGINS = { '--origins <file>': 'the signed list of all logs and their keys', ...ORIGINS_KEY };

export type OriginsFlags = FlagsOf<typeof ORIGINS>;

/** @throws CliError with exit code 2 if only one of the two options is given, or 4 if the list does not verify */
export async function readOriginsOption(
  context: CliContext,
  flags: OriginsFlags,
): Promise<(OriginList & { readonly note: string }) | undefined> {
  const keys = await readVerifierKeys(context, flags.originsKey);
  if (flags.origins === undefined && keys === undefined) return undefined;
  if (flags.origins === undefined || keys === undefined)
    throw new CliError(EXIT.usage, '--origins and --origins-key must be given together');
  const note = `${(await readTextFile(context, flags.origins, MAX_LIST_BYTES)).trim()}\n`;
  try {
    return { ...verifyOriginList(note, keys.map(parseVerifierKey)), note };
  } catch (cause) {
    if (!(cause instanceof TlogError)) throw cause;
    throw new CliError(EXIT.unverified, `${flags.origins}: ${cause.message}`, { cause });
  }
}
