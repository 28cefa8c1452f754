/** Defines `lastmile sign`, which signs a file. */

import type { Command } from 'commander';
import type { LastmileClient } from '../../client/client.ts';
import { pinned, positiveInteger } from '../input/arguments.ts';
import { type AskingFlags, askFor, withAsking } from '../input/asking.ts';
import { signedContent, soleAlgorithm } from '../input/content.ts';
import { type Encoding, encodeResult, encodingOption } from '../input/encoding.ts';
import { openInput, writeOutput } from '../input/files.ts';
import { asWorkload, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { deniedAs } from '../shared/denied-request.ts';
import { refuseGiven } from '../shared/dropped.ts';
import { json, write } from '../shared/output.ts';
import { inTrace } from '../shared/tracing.ts';

interface Flags extends ConnectionFlags, AskingFlags {
  readonly algorithm?: string;
  readonly keyVersion?: number;
  readonly digest?: boolean;
  readonly der?: boolean;
  readonly out?: string;
  readonly encoding?: Encoding;
  readonly trace?: boolean;
}

export function addSign(program: Command, context: CliContext): void {
  const command = program
    .command('sign')
    .description(
      'Sign a file or standard input. Input larger than 1 MiB is hashed locally, and the broker signs the digest.',
    )
    .argument('<key>', 'key name, such as payments/jwt')
    .argument('[file]', 'file to sign (default or -: standard input)')
    .option('--algorithm <name>', 'JOSE algorithm name; required if the key has several')
    .option('--key-version <n>', 'key version to use (default: the active version)', positiveInteger)
    .option('--digest', 'treat the input as a precomputed digest')
    .option('--der', 'encode an ECDSA signature as DER, which openssl expects (default: r‖s)')
    .option('--out <file>', 'output file (default: standard output)')
    .addOption(encodingOption())
    .option(
      '--trace',
      'start an OpenTelemetry trace, export it to OTEL_EXPORTER_OTLP_ENDPOINT and print its ID',
    )
    .addHelpText(
      'after',
      '\nExample:\n  lastmile sign payments/jwt README.md --as payments --der --out README.sig\n  openssl dgst -sha256 -verify key.pem -signature README.sig README.md\n',
    )
    .action(async (key: string, file: string | undefined, flags: Flags, asGiven: Command) => {
      if (flags.json === true && flags.out === undefined)
        refuseGiven(asGiven, ['encoding'], '--json always encodes bytes as base64');
      const sign = async (client: LastmileClient): Promise<void> => {
        const algorithm = await soleAlgorithm(client, key, flags.keyVersion, flags.algorithm);
        const content = await signedContent(openInput(context, file), algorithm, flags.digest === true);
        const input = {
          key,
          ...pinned(flags.keyVersion),
          algorithm,
          ...content,
          signatureFormat: flags.der === true ? ('der' as const) : ('raw' as const),
        };
        const signed = await askFor(context, flags, (options) => client.sign(input, options)).catch(
          deniedAs({ algorithm }),
        );
        if (flags.out !== undefined || flags.json !== true) {
          const bytes = encodeResult(context, signed.signature, flags.encoding, flags.out);
          await writeOutput(context, flags.out, [bytes]);
        }
        if (flags.json === true) await write(context.stdout, json({ key, algorithm, ...signed }));
      };
      if (flags.trace !== true) await asWorkload(context, flags, sign);
      else await inTrace(context, 'sign', (more) => asWorkload(context, flags, sign, () => more));
    });
  withConnection(withAsking(command), context);
}
