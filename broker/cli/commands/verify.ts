/** Defines `lastmile verify`, which verifies a file's signature. */

import type { Command } from 'commander';
import { contextOf } from '../../../policy/names/request-context.ts';
import type { LastmileClient } from '../../client/client.ts';
import { commandName } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { collect, optionalVersion, positiveInteger } from '../input/arguments.ts';
import { signedContent, soleAlgorithm } from '../input/content.ts';
import { CONTEXT_OPTIONS } from '../input/context-options.ts';
import { openInput, readFileBytes } from '../input/files.ts';
import { ALGORITHM } from '../input/key-options.ts';
import { ANSWER, type Answer } from '../runner/answer.ts';
import { onDemand, WORKLOAD } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import type { CliContext } from '../shared/context.ts';
import { deniedAs } from '../shared/denied-request.ts';
import type { FlagsOf } from '../shared/options.ts';
import { untriedAdvice } from '../shared/untried-versions.ts';
import { rejectConnectionOptions, rejectUnusedOptions } from '../shared/unused-options.ts';

/** The broker's limit. An ML-DSA-87 signature has 4627 bytes. */
const MAX_SIGNATURE_BYTES = 5120;

const ONLINE_OPTIONS = [
  'algorithm',
  'keyVersion',
  'digest',
  'tool',
  'artefact',
  'reason',
  'ticket',
  'statement',
  'statementSubject',
];

const ADVICE =
  'use --der for an ECDSA signature from openssl, and --key-version for a large file that was signed with another hash function';

const OPTIONS = {
  '--signature <file>':
    'file that contains the binary signature; required, but FILE.sig by default with --trust',
  '--trust <file>': "verify offline against a deploy gate's trust file",
  '--proof <file>': "with --trust: the signature's proof (default: FILE.proof)",
  '--claim <name=value>': {
    help: 'with --trust: a bound claim that approvers must have signed, such as the tag (repeatable)',
    parse: collect,
    default: [],
  },
  ...ALGORITHM,
  '--key-version <n>': {
    help: 'key version that signed (default: try the active version, then older ones)',
    parse: positiveInteger,
  },
  '--digest': 'treat the input as a precomputed digest',
  '--der': 'read an ECDSA signature as DER',
  ...CONTEXT_OPTIONS,
} as const;

type Flags = FlagsOf<typeof OPTIONS>;

export function addVerify(program: Command, context: CliContext): void {
  commandsOf(program, context)('verify', {
    description:
      'Verify the signature of a file or standard input. With --trust, needs no broker, and also verifies the proof that approvers approved these bytes. Exits with code 4 if the signature or the proof is invalid.',
    arguments: {
      '<key>': 'key name, such as payments/jwt',
      '[file]': 'signed file (default or -: standard input)',
    },
    options: OPTIONS,
    examples: ['lastmile verify payments/jwt README.md --signature README.sig --der --as payments'],
    connection: onDemand(WORKLOAD),
    async prepare({ args, flags, command }) {
      const { signatureFile, gate } = inputFiles(args.file, flags, command);
      return { gate, signature: await readFileBytes(context, signatureFile, MAX_SIGNATURE_BYTES) };
    },
    async run(connect, { args, flags, prepared: { gate, signature } }) {
      const signed = { ...args, signature };
      if (gate === undefined) return await connect((client) => verifyOnline(context, client, signed, flags));
      // The gate loads the policy compiler, which an online check does not need.
      const { verifyOffline } = await import('../proof/verify-offline.ts');
      return await verifyOffline(context, { ...signed, ...gate, claims: flags.claim });
    },
    ...ANSWER,
  });
}

interface InputFiles {
  readonly signatureFile: string;
  /** Set with `--trust`. */
  readonly gate?: { readonly trustFile: string; readonly proofFile: string };
}

/** @throws CliError if the options do not fit together */
function inputFiles(file: string | undefined, flags: Flags, command: Command): InputFiles {
  if (flags.trust !== undefined) {
    rejectConnectionOptions(command, '--trust does not contact a broker');
    rejectUnusedOptions(command, ONLINE_OPTIONS, '--trust checks the whole file against its proof');
    const gate = { trustFile: flags.trust, proofFile: flags.proof ?? beside(file, '.proof') };
    return { gate, signatureFile: flags.signature ?? beside(file, '.sig') };
  }
  if (flags.proof !== undefined || flags.claim.length > 0) {
    throw new CliError(EXIT.usage, '--proof and --claim need --trust', {
      advice: `write the trust file with ${commandName('policy trust')}`,
    });
  }
  if (flags.signature === undefined) {
    throw new CliError(EXIT.usage, "required option '--signature <file>' not specified");
  }
  return { signatureFile: flags.signature };
}

function beside(file: string | undefined, suffix: string): string {
  if (file !== undefined && file !== '-') return file + suffix;
  throw new CliError(
    EXIT.usage,
    'name the key and the file, or give --signature and --proof for standard input',
  );
}

async function verifyOnline(
  context: CliContext,
  client: LastmileClient,
  { key, file, signature }: { key: string; file: string | undefined; signature: Uint8Array },
  flags: Flags,
): Promise<Answer> {
  const algorithm = await soleAlgorithm(client, key, flags.keyVersion, flags.algorithm);
  const content = await signedContent(openInput(context, file), algorithm, flags.digest === true);
  const verified = await client
    .verify(
      {
        key,
        ...optionalVersion(flags.keyVersion),
        // Older versions may have other algorithms than the one that was looked up.
        ...(flags.algorithm === undefined ? {} : { algorithm }),
        ...content,
        signature,
        signatureFormat: flags.der === true ? 'der' : 'raw',
      },
      { context: contextOf(flags) },
    )
    .catch(deniedAs({ ...contextOf(flags) }));
  return {
    json: { key, ...verified },
    text: () => (verified.valid ? `valid, by ${key} version ${verified.version}\n` : ''),
    verdict() {
      if (verified.valid) return;
      throw new CliError(EXIT.unverified, `the signature is not valid for \`${key}\` and this input`, {
        advice: untriedAdvice(verified) ?? ADVICE,
      });
    },
  };
}
