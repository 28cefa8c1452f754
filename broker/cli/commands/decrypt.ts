/** Defines `lastmile decrypt`, which decrypts direct ciphertexts and envelopes of any size. */

import type { Command } from 'commander';
import type { DecryptInput, LastmileClient } from '../../client/client.ts';
import type { ByteSource } from '../../client/envelope/byte-source.ts';
import { MAX_CIPHERTEXT_BYTES, openCiphertext, type ReaderSettings } from '../../client/envelope/envelope.ts';
import { EnvelopeError } from '../../client/envelope/frames.ts';
import { commandName } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import {
  authenticatedFields,
  type EncryptionFlags,
  encryptionContextOption,
  type RawFlags,
  rawFields,
  withRawOptions,
} from '../input/encryption-options.ts';
import { openInput, writeOutput } from '../input/files.ts';
import {
  callWithApproval,
  type KeyUseRequestFlags,
  withKeyUseRequestOptions,
} from '../input/request-options.ts';
import { type ConnectionFlags, withConnection, withWorkloadClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { json, write } from '../shared/output.ts';

interface Flags extends ConnectionFlags, KeyUseRequestFlags, EncryptionFlags, RawFlags, ReaderSettings {
  readonly out?: string;
}

const OWNER_ONLY = 0o600;

export function addDecrypt(program: Command, context: CliContext): void {
  const command = program
    .command('decrypt')
    .description(
      `Decrypt the output of ${commandName('encrypt')}. With --out, the file is created only after all of it is authenticated. On standard output, a large file is streamed as each part is authenticated, and exit code 4 means that the rest was missing or corrupt.`,
    )
    .argument('<key>', 'key name, such as payments/data')
    .argument('[file]', 'file to decrypt (default or -: standard input)')
    .option('--associated-data <text>', 'associated data that was used for encryption')
    .addOption(encryptionContextOption('pair that was used for encryption'))
    .option(
      '--refuse-aes-envelope-v3',
      'reject an envelope of version 3 under an AES key, which may be forged',
    )
    .option('--out <file>', 'output file, readable only by its owner (default: standard output)')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile decrypt payments/data report.pdf.lm --as payments --out report.pdf\n',
    )
    .action(async (key: string, file: string | undefined, flags: Flags) => {
      if (flags.json === true && (flags.out === undefined || flags.out === '-')) {
        throw new CliError(EXIT.usage, '--json needs --out, because the JSON does not include the plaintext');
      }
      const bytes = await withWorkloadClient(context, flags, (client) =>
        writeOutput(
          context,
          flags.out,
          decrypted(context, client, key, openInput(context, file), flags),
          OWNER_ONLY,
        ),
      );
      if (flags.json === true) await write(context.stdout, json({ key, bytes }));
    });
  withConnection(withKeyUseRequestOptions(withRawOptions(command)), context);
}

async function* decrypted(
  context: CliContext,
  client: LastmileClient,
  key: string,
  source: ByteSource,
  flags: Flags,
): AsyncGenerator<Uint8Array> {
  const fields = authenticatedFields(flags);
  const opened = async (input: DecryptInput): Promise<Uint8Array> =>
    (await callWithApproval(context, flags, (options) => client.decrypt({ ...fields, ...input }, options)))
      .plaintext;
  if (flags.raw) {
    yield await opened({ key, ...rawFields(await source.read(MAX_CIPHERTEXT_BYTES), flags) });
    return;
  }
  try {
    yield* openCiphertext(source, fields.associatedData, flags, (ciphertext, associatedData) =>
      opened({ key, ciphertext, associatedData }),
    );
  } catch (error) {
    if (error instanceof EnvelopeError) throw new CliError(EXIT.unverified, error.message, { cause: error });
    throw error;
  }
}
