/** Gets a data key for input that the broker, the key or its token cannot encrypt directly. */

import { createHash } from 'node:crypto';
import type { CallOptions, DataKey, DataKeyInput, LastmileClient } from '../../client/client.ts';
import {
  DATA_KEY_BYTES,
  type EnvelopeKey,
  isAesV3,
  wrappingAssociatedData,
} from '../../client/envelope/envelope.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { KeyVersions } from './data-key-versions.ts';

/** For `catch`: returns undefined if the input exceeded the token's `max_message_bytes`, and rethrows any other error. */
export function ignoreTooLong(error: unknown): undefined {
  if (error instanceof LastmileError && error.metadata['max_message_bytes'] !== undefined) return undefined;
  throw error;
}

/** Derives an idempotency key for a command's further request, because the broker binds each key to one request. */
export function followUp(options: CallOptions, step: string): CallOptions {
  return { ...options, requestId: createHash('sha256').update(step).update(options.requestId!).digest() };
}

/**
 * Generates the data key of one envelope. The caller wipes its plaintext.
 * @param aesVersion the envelope version for an AES key. An RSA key always gets version 3.
 */
export async function generateEnvelopeKey(
  client: LastmileClient,
  versions: KeyVersions,
  input: DataKeyInput & { readonly associatedData: Uint8Array },
  options: CallOptions,
  aesVersion: 2 | 4 = 2,
): Promise<DataKey & EnvelopeKey> {
  const envelopeVersion = (await versions.isRsa(input.key, input.version)) ? 3 : aesVersion;
  const associatedData = wrappingAssociatedData(envelopeVersion, input.associatedData);
  const dataKey = await client.generateDataKey({ ...input, length: DATA_KEY_BYTES, associatedData }, options);
  if (isAesV3(envelopeVersion, dataKey.wrapped)) {
    dataKey.plaintext.fill(0);
    throw new CliError(EXIT.failed, 'the key changed from RSA to AES during the command: run it again');
  }
  return { ...dataKey, envelopeVersion };
}
