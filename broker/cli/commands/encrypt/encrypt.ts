/** Defines `lastmile encrypt`, which encrypts small files on the token and uses envelope encryption for larger ones. */

import type { Command } from 'commander';
import { commandName } from '../../../base/command-hint.ts';
import type { LastmileClient, LogPosition } from '../../../client/client.ts';
import { sealBatches } from '../../../client/envelope/envelope.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { optionalVersion } from '../../input/arguments.ts';
import { generateEnvelopeKey, ignoreTooLong } from '../../input/data-key.ts';
import { KeyVersions } from '../../input/data-key-versions.ts';
import {
  authenticatedFields,
  encryptionContextOptions,
  newAssociatedData,
} from '../../input/encryption-options.ts';
import { freedOnceWritten, openInput, writeOutput } from '../../input/files.ts';
import { KEY_VERSION } from '../../input/key-options.ts';
import { callWithApproval, KEY_USE_OPTIONS } from '../../input/request-options.ts';
import { WORKLOAD } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { OUT } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';

const MAX_DIRECT_BYTES = 65_536;

interface Sealed {
  readonly format: 'lastmile-ciphertext' | `lastmile-envelope-v${number}`;
  readonly version: number;
  readonly log: LogPosition;
  readonly bytes: number;
}

const OPTIONS = {
  ...KEY_VERSION,
  '--associated-data <text>': {
    help: 'data to authenticate but not store; decryption needs the same value',
    parse: newAssociatedData,
  },
  ...encryptionContextOptions('pair that decryption must repeat; rules see it and the audit log keeps it'),
  ...OUT,
  ...KEY_USE_OPTIONS,
} as const;

type Flags = FlagsOf<typeof OPTIONS>;

export function addEncrypt(program: Command, context: CliContext): void {
  commandsOf(program, context)('encrypt', {
    description: `Encrypt a file or standard input. The token encrypts up to 64 KiB directly, or less if its HSM has a lower limit. An RSA key takes a few hundred bytes, without associated data. Other input becomes an envelope: it is encrypted locally with a data key that the token generates and wraps. Anyone with an RSA public key can make an envelope for it. ${commandName('decrypt')} reads both formats.`,
    arguments: {
      '<key>': 'key name, such as payments/data',
      '[file]': 'file to encrypt (default or -: standard input)',
    },
    options: OPTIONS,
    examples: [
      'lastmile encrypt payments/data report.pdf --as payments --out report.pdf.lm',
      'lastmile decrypt payments/data report.pdf.lm --as payments --out report.pdf',
    ],
    connection: WORKLOAD,
    prepare({ flags }) {
      const toStdout = flags.out === undefined || flags.out === '-';
      if (flags.json === true && toStdout) {
        throw new CliError(
          EXIT.usage,
          '--json needs --out, because the JSON does not include the ciphertext',
        );
      }
      if (toStdout && context.stdout.isTTY === true) {
        throw new CliError(EXIT.usage, 'cannot write binary ciphertext to a terminal: use --out or a pipe');
      }
    },
    run: (client, { args: { key, file }, flags }) => encryptTo(context, client, key, file, flags),
    json: (sealed, { args: { key } }) => ({ key, ...sealed }),
  });
}

async function encryptTo(
  context: CliContext,
  client: LastmileClient,
  key: string,
  file: string | undefined,
  flags: Flags,
): Promise<Sealed> {
  const input = {
    key,
    ...optionalVersion(flags.keyVersion),
    ...authenticatedFields(flags),
  };
  const source = openInput(context, file);
  const first = await source.peek(MAX_DIRECT_BYTES + 1);
  const isSmall = first.length >= 1 && first.length <= MAX_DIRECT_BYTES;
  const versions = new KeyVersions(client);
  if (isSmall && !(await versions.exceedsRsa(input, first.length))) {
    const direct = await callWithApproval(context, flags, (options) =>
      client.encrypt({ ...input, plaintext: first }, options),
    ).catch(ignoreTooLong);
    if (direct !== undefined) {
      const bytes = await writeOutput(context, flags.out, [direct.ciphertext]);
      return { format: 'lastmile-ciphertext', version: direct.version, log: direct.log, bytes };
    }
  }
  const dataKey = await callWithApproval(
    context,
    flags,
    (options) => generateEnvelopeKey(client, versions, input, options),
    { generatesSecret: true },
  );
  try {
    const { envelopeVersion, version, log } = dataKey;
    const envelope = freedOnceWritten(sealBatches(dataKey, input.associatedData, source));
    const bytes = await writeOutput(context, flags.out, envelope);
    return { format: `lastmile-envelope-v${envelopeVersion}`, version, log, bytes };
  } finally {
    dataKey.plaintext.fill(0);
  }
}
