/** Defines `lastmile sign`, which signs a file. */

import { randomUUID } from 'node:crypto';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import type { LastmileClient, Signed } from '../../client/client.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { optionalVersion, positiveInteger } from '../input/arguments.ts';
import { signedContent, soleAlgorithm } from '../input/content.ts';
import { type Encoding, encodeResult, encodingOption } from '../input/encoding.ts';
import { openInput, writeOutput } from '../input/files.ts';
import {
  callWithApproval,
  type KeyUseRequestFlags,
  withKeyUseRequestOptions,
} from '../input/request-options.ts';
import { proofOfSignature, warnIfUnapproved, writeProof } from '../proof/fetch-proof.ts';
import { type ConnectionFlags, withConnection, withWorkloadClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { deniedAs } from '../shared/denied-request.ts';
import { json, write } from '../shared/output.ts';
import { inTrace } from '../shared/tracing.ts';
import { rejectUnusedOptions } from '../shared/unused-options.ts';

interface Flags extends ConnectionFlags, KeyUseRequestFlags {
  readonly algorithm?: string;
  readonly keyVersion?: number;
  readonly digest?: boolean;
  readonly der?: boolean;
  readonly out?: string;
  readonly proof?: string;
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
    .option('--proof <file>', 'also save the receipt, approval request and votes, for a deploy gate')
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
        rejectUnusedOptions(asGiven, ['encoding'], '--json always encodes bytes as base64');
      checkProofPath(context, file, flags);
      const sign = async (client: LastmileClient): Promise<void> => {
        const algorithm = await soleAlgorithm(client, key, flags.keyVersion, flags.algorithm);
        const content = await signedContent(openInput(context, file), algorithm, flags.digest === true);
        const input = {
          key,
          ...optionalVersion(flags.keyVersion),
          algorithm,
          ...content,
          signatureFormat: flags.der === true ? ('der' as const) : ('raw' as const),
        };
        await signAndSave(context, flags, client, input);
      };
      if (flags.trace !== true) await withWorkloadClient(context, flags, sign);
      else await inTrace(context, 'sign', (more) => withWorkloadClient(context, flags, sign, () => more));
    });
  withConnection(withKeyUseRequestOptions(command), context);
}

function checkProofPath({ cwd }: CliContext, file: string | undefined, { proof, out }: Flags): void {
  if (proof === undefined) return;
  const taken = ['-', file ?? '-', out ?? '-'].map((name) => resolve(cwd, name));
  if (taken.includes(resolve(cwd, proof))) {
    throw new CliError(EXIT.usage, '--proof needs a file of its own, apart from the input and the signature');
  }
}

async function signAndSave(
  context: CliContext,
  flags: Flags,
  client: LastmileClient,
  input: Parameters<LastmileClient['sign']>[0] & { readonly algorithm: string },
): Promise<void> {
  const { key, algorithm } = input;
  // Fetching a proof can repeat the request, which must then have the same idempotency key.
  const request = flags.proof === undefined ? flags : { requestId: randomUUID(), ...flags };
  const sign = (): Promise<Signed> =>
    callWithApproval(context, request, (options) => client.sign(input, options)).catch(
      deniedAs({ algorithm }),
    );
  let signed = await sign();
  try {
    if (flags.proof === undefined) return;
    const proof = await proofOfSignature(context, client, signed, async () => {
      signed = await sign();
      return signed;
    });
    warnIfUnapproved(context, proof);
    await writeProof(context, flags.proof, proof);
  } finally {
    // The approval is spent, so the signature is saved even without its proof.
    if (flags.out !== undefined || flags.json !== true) {
      await writeOutput(context, flags.out, [
        encodeResult(context, signed.signature, flags.encoding, flags.out),
      ]);
    }
    if (flags.json === true) await write(context.stdout, json({ key, algorithm, ...signed }));
  }
}
