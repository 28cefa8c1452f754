/** Sends the requests of `re-encrypt`, and checks or adds the encryption context of Lastmile's own ciphertexts. */

import { nonEmptyContext } from '../../../base/context-limits.ts';
import type { LastmileClient, ReEncryptInput } from '../../../client/client.ts';
import type { ReaderSettings } from '../../../client/envelope/settings.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { followUp } from '../../input/data-key.ts';
import type { EncryptionFlags, RawFlags } from '../../input/encryption-options.ts';
import { callWithApproval, type KeyUseRequestFlags } from '../../input/request-options.ts';
import type { CliContext } from '../../shared/context.ts';

export interface ReEncryptFlags extends KeyUseRequestFlags, EncryptionFlags, RawFlags, ReaderSettings {
  readonly key?: string;
  readonly addContext?: boolean;
  readonly newDataKey?: boolean;
  readonly envelopeVersion?: '4';
}

/** True if the command promises that each ciphertext ends up with the context. Only the broker can tell if one has it. */
export function promisesContext(flags: ReEncryptFlags, { encryptionContext }: ReEncryptInput): boolean {
  if (nonEmptyContext(encryptionContext) === undefined) return false;
  return flags.raw === true || flags.addContext === true;
}

/**
 * The caller must store the result even if nothing changed, because `keys outstanding` counts the input as replaced.
 * @param item names the file or record, so that each gets its own request id
 */
export async function reEncryptItem(
  context: CliContext,
  client: LastmileClient,
  flags: ReEncryptFlags,
  item: string,
  request: ReEncryptInput,
): Promise<{ readonly ciphertext: Uint8Array; readonly version: number; readonly isContextAdded: boolean }> {
  const send = async (addEncryptionContext: boolean) => {
    const step = addEncryptionContext ? `add context\0${item}` : item;
    const { ciphertext, version } = await callWithApproval(context, flags, (options) =>
      client.reEncrypt(
        addEncryptionContext ? { ...request, addEncryptionContext } : request,
        followUp(options, step),
      ),
    );
    return { ciphertext, version, isContextAdded: addEncryptionContext };
  };
  if (request.raw !== undefined || !promisesContext(flags, request)) return send(false);

  const added = flags.addContext ? await send(true).catch(ignoreRejection) : undefined;
  if (added !== undefined) return added;
  return send(false).catch((error: unknown) => explainRejection(error, flags));
}

function explainRejection(error: unknown, flags: ReEncryptFlags): never {
  if (!isRejection(error)) throw error;
  // The broker's error says how close a guess-limited record is to being locked.
  if (error.metadata['attempts_left'] !== undefined) throw error;
  throw new CliError(
    EXIT.failed,
    'CIPHERTEXT_REJECTED: it does not decrypt with this encryption context and associated data',
    {
      advice: flags.addContext
        ? 'an existing context is never replaced'
        : 'if it was encrypted without a context, --add-context adds this one',
    },
  );
}

export function ignoreRejection(error: unknown): undefined {
  if (isRejection(error)) return undefined;
  throw error;
}

function isRejection(error: unknown): error is LastmileError {
  return error instanceof LastmileError && error.reason === 'CIPHERTEXT_REJECTED';
}
