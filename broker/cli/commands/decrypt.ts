/** Defines `lastmile decrypt`, which decrypts direct ciphertexts and envelopes of any size. */

import type { Command } from 'commander';
import { commandName, lastmile } from '../../base/command-hint.ts';
import type { DecryptInput, LastmileClient } from '../../client/client.ts';
import type { ByteSource } from '../../client/envelope/byte-source.ts';
import { AesV3Error, MAX_CIPHERTEXT_BYTES, openCiphertext } from '../../client/envelope/envelope.ts';
import { EnvelopeError } from '../../client/envelope/frames.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { openCiphertextInput } from '../input/binary-input.ts';
import {
  aesV3Options,
  authenticatedFields,
  checkRawOptions,
  encryptionContextOptions,
  RAW_OPTIONS,
  rawFields,
} from '../input/encryption-options.ts';
import { freedOnceWritten, writeOutput } from '../input/files.ts';
import { callWithApproval, KEY_USE_OPTIONS } from '../input/request-options.ts';
import { WORKLOAD } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';

const OWNER_ONLY = 0o600;
const AES_V3_ADVICE = `if you stored this file, convert it with ${lastmile`re-encrypt FILE --new-data-key --allow-aes-envelope-v3`} and the same associated data and context, or read it with --allow-aes-envelope-v3`;

const OPTIONS = {
  '--associated-data <text>': 'associated data that was used for encryption',
  ...encryptionContextOptions('pair that was used for encryption'),
  ...aesV3Options('read'),
  '--out <file>': 'output file, readable only by its owner (default: standard output)',
  ...RAW_OPTIONS,
  ...KEY_USE_OPTIONS,
} as const;

type Flags = FlagsOf<typeof OPTIONS>;

export function addDecrypt(program: Command, context: CliContext): void {
  commandsOf(program, context)('decrypt', {
    description: `Decrypt the output of ${commandName('encrypt')}. With --out, the file is created only after all of it is authenticated. On standard output, a large file is streamed as each part is authenticated, and exit code 4 means that the rest was missing or corrupt.`,
    arguments: {
      '<key>': 'key name, such as payments/data',
      '[file]': 'file to decrypt (default or -: standard input)',
    },
    options: OPTIONS,
    examples: ['lastmile decrypt payments/data report.pdf.lm --as payments --out report.pdf'],
    connection: WORKLOAD,
    prepare({ flags }) {
      checkRawOptions(flags);
      if (flags.json === true && (flags.out === undefined || flags.out === '-')) {
        throw new CliError(EXIT.usage, '--json needs --out, because the JSON does not include the plaintext');
      }
    },
    async run(client, { args: { key, file }, flags }) {
      const source = await openCiphertextInput(context, file);
      const plaintext = freedOnceWritten(decrypted(context, client, key, source, flags));
      return { key, bytes: await writeOutput(context, flags.out, plaintext, OWNER_ONLY) };
    },
  });
}

async function* decrypted(
  context: CliContext,
  client: LastmileClient,
  key: string,
  source: ByteSource,
  flags: Flags,
): AsyncGenerator<Uint8Array[]> {
  const fields = authenticatedFields(flags);
  const opened = async (input: DecryptInput): Promise<Uint8Array> =>
    (await callWithApproval(context, flags, (options) => client.decrypt({ ...fields, ...input }, options)))
      .plaintext;
  if (flags.raw) {
    yield [await opened({ key, ...rawFields(await source.read(MAX_CIPHERTEXT_BYTES), flags) })];
    return;
  }
  try {
    yield* openCiphertext(source, fields.associatedData, flags, (ciphertext, associatedData) =>
      opened({ key, ciphertext, associatedData }),
    );
  } catch (error) {
    if (error instanceof AesV3Error) {
      throw new CliError(EXIT.unverified, error.message, { advice: AES_V3_ADVICE });
    }
    if (error instanceof EnvelopeError) throw new CliError(EXIT.unverified, error.message, { cause: error });
    throw error;
  }
}
