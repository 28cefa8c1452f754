/** Defines `lastmile sign`, which signs a file. */

import { randomUUID } from 'node:crypto';
import type { Command } from 'commander';
import type { LastmileClient, Signed } from '../../client/client.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { optionalVersion } from '../input/arguments.ts';
import { signedContent, soleAlgorithm } from '../input/content.ts';
import { ENCODING, encodeResult, rejectUnusedEncoding } from '../input/encoding.ts';
import { openInput } from '../input/files.ts';
import { ALGORITHM, KEY_VERSION } from '../input/key-options.ts';
import { callWithApproval, KEY_USE_OPTIONS } from '../input/request-options.ts';
import { proofOfSignature, warnIfUnapproved, writeProof } from '../proof/fetch-proof.ts';
import { type Connection, WORKLOAD } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import { OUT } from '../shared/common-options.ts';
import { type ConnectionFlags, withWorkloadClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';
import { inTrace } from '../shared/tracing.ts';

const OPTIONS = {
  ...ALGORITHM,
  ...KEY_VERSION,
  '--digest': 'treat the input as a precomputed digest (binary, hex or base64)',
  '--der': 'encode an ECDSA signature as DER, which openssl expects (default: r‖s)',
  ...OUT,
  '--proof <file>': 'also save the receipt, approval request and votes, for a deploy gate',
  ...ENCODING,
  '--trace': 'start an OpenTelemetry trace, export it to OTEL_EXPORTER_OTLP_ENDPOINT and print its ID',
  ...KEY_USE_OPTIONS,
} as const;

type Flags = FlagsOf<typeof OPTIONS>;

interface Outcome {
  readonly algorithm: string;
  readonly signed: Signed;
  /** The approval is spent, so the signature is saved before this is thrown. */
  readonly proofError?: unknown;
}

const TRACEABLE: Connection<ConnectionFlags & Pick<Flags, 'trace'>, LastmileClient> = {
  ...WORKLOAD,
  open(context, flags, use) {
    if (flags.trace !== true) return withWorkloadClient(context, flags, use);
    return inTrace(context, 'sign', flags.timeout, (more) =>
      withWorkloadClient(context, flags, use, () => more),
    );
  },
};

export function addSign(program: Command, context: CliContext): void {
  commandsOf(program, context)('sign', {
    description:
      'Sign a file or standard input. Input larger than 1 MiB is hashed locally, and the broker signs the digest.',
    arguments: {
      '<key>': 'key name, such as payments/jwt',
      '[file]': 'file to sign (default or -: standard input)',
    },
    options: OPTIONS,
    examples: [
      'lastmile sign payments/jwt README.md --as payments --der --out README.sig',
      'openssl dgst -sha256 -verify public.pem -signature README.sig README.md',
    ],
    connection: TRACEABLE,
    prepare({ flags, command }) {
      rejectUnusedEncoding(command, flags);
      if (flags.proof === '-') throw new CliError(EXIT.usage, '--proof needs a file of its own');
    },
    async run(client, { args: { key, file }, flags }) {
      const algorithm = await soleAlgorithm(client, key, flags.keyVersion, flags.algorithm);
      const content = await signedContent(openInput(context, file), algorithm, flags.digest === true);
      return await signWithProof(context, flags, client, {
        key,
        ...optionalVersion(flags.keyVersion),
        algorithm,
        ...content,
        signatureFormat: flags.der === true ? 'der' : 'raw',
      });
    },
    data: ({ signed }, { flags }) => encodeResult(context, signed.signature, flags.encoding, flags.out),
    json: ({ algorithm, signed }, { args: { key } }) => ({ key, algorithm, ...signed }),
    verdict(outcome) {
      if ('proofError' in outcome) throw outcome.proofError;
    },
  });
}

async function signWithProof(
  context: CliContext,
  flags: Flags,
  client: LastmileClient,
  input: Parameters<LastmileClient['sign']>[0] & { readonly algorithm: string },
): Promise<Outcome> {
  const { algorithm } = input;
  // Fetching a proof can repeat the request, which must then have the same idempotency key.
  const request = flags.proof === undefined ? flags : { requestId: randomUUID(), ...flags };
  const sign = (): Promise<Signed> =>
    callWithApproval(context, request, (options) => client.sign(input, options));
  let signed = await sign();
  if (flags.proof === undefined) return { algorithm, signed };
  try {
    const proof = await proofOfSignature(context, client, signed, async () => {
      signed = await sign();
      return signed;
    });
    warnIfUnapproved(context, proof);
    await writeProof(context, flags.proof, proof);
    return { algorithm, signed };
  } catch (proofError) {
    return { algorithm, signed, proofError };
  }
}
