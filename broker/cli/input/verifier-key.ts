/** Reads an audit log's verifier keys from the command line, and fetches keys and checkpoints from a broker. */

import { TlogError } from '../../audit/tlog/hash.ts';
import { parseVerifierKey } from '../../audit/tlog/note.ts';
import { lastmile } from '../../base/command-hint.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { GetCheckpointResponse__Output } from '../../proto/gen/lastmile/v1/GetCheckpointResponse.ts';
import type { CliContext } from '../shared/context.ts';
import { repeatable } from './arguments.ts';
import { readTextFile } from './files.ts';
import { type ListKind, parseList } from './list.ts';

const MAX_FILE_BYTES = 16_384;
// A key's name may contain any character but a space and `+`, so a line that is one key is never split.
const isKey = (text: string): boolean => /^[^\s+"']+\+[0-9a-f]{8}\+[A-Za-z0-9+/]+=*$/.test(text);
const VERIFIER_KEYS: ListKind = {
  isColumn: (key) => /^(?:verifier|v)keys?$/.test(key),
  wholeLine: (value) => (isKey(value) ? { value } : undefined),
  isValue: isKey,
};

/** Each key is trusted for the log until a key list retires it. */
export function verifierKeyOptions(help: string) {
  return { '--verifier-key <vkey>': repeatable(help) };
}

export const EARLIER_KEY = {
  '--earlier-key <vkey>': repeatable(
    'a lost earlier key of the log, or @FILE; trusted only for the --checkpoint files that it signed',
  ),
};

/** Falls back to the last signed checkpoint if the log's key cannot sign. @throws LastmileError if there is none */
export async function newestCheckpoint(client: ControlClient): Promise<GetCheckpointResponse__Output> {
  try {
    return await client.audit('GetCheckpoint', { fresh: true });
  } catch (error) {
    if (!isLogKeyFailure(error)) throw error;
    return await client.audit('GetCheckpoint', {});
  }
}

export function isLogKeyFailure(error: unknown): boolean {
  return error instanceof LastmileError && error.metadata.key_of === 'log';
}

/** @throws CliError if the broker named no key */
export function reportedVerifierKeys({ verifierKeys }: GetCheckpointResponse__Output): readonly string[] {
  if (verifierKeys.length > 0) return verifierKeys;
  throw new CliError(EXIT.failed, 'the broker returned no verifier key with the checkpoint');
}

/** Parses C2SP signed-note vkeys, each given literally or in an `@FILE`. Returns undefined if none was given. */
export async function readVerifierKeys(
  context: CliContext,
  given: readonly string[],
): Promise<readonly string[] | undefined> {
  if (given.length === 0) return undefined;
  const keys: string[] = [];
  for (const text of given) {
    if (!text.startsWith('@')) keys.push(checked(text));
    else {
      const file = text.slice(1);
      const items = parseList(await readTextFile(context, file, MAX_FILE_BYTES), file, VERIFIER_KEYS);
      if (items.length === 0) throw new CliError(EXIT.usage, `\`${file}\` has no verifier key`);
      keys.push(...items.map(({ value }) => checked(value)));
    }
  }
  return keys;
}

function checked(text: string): string {
  try {
    parseVerifierKey(text);
    return text;
  } catch (error) {
    if (!(error instanceof TlogError)) throw error;
    throw new CliError(EXIT.usage, `not a verifier key: ${error.message}`, {
      advice: `one looks like example.org/lastmile+1a2b3c4d+AbCd…; ${lastmile`audit verifier-key`} shows it`,
      cause: error,
    });
  }
}
