/** Defines `lastmile verify`, which verifies a file's signature. */

import type { Command } from 'commander';
import { contextOf } from '../../../policy/names/request-context.ts';
import { commandName } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { collect, optionalVersion, positiveInteger } from '../input/arguments.ts';
import { signedContent, soleAlgorithm } from '../input/content.ts';
import { withContextOptions } from '../input/context-options.ts';
import { openInput, readFileBytes } from '../input/files.ts';
import { type ConnectionFlags, withConnection, withWorkloadClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { deniedAs } from '../shared/denied-request.ts';
import { json, write } from '../shared/output.ts';
import { untriedAdvice } from '../shared/untried-versions.ts';
import { rejectConnectionOptions, rejectUnusedOptions } from '../shared/unused-options.ts';

interface Flags extends ConnectionFlags {
  readonly signature?: string;
  readonly trust?: string;
  readonly proof?: string;
  readonly claim: readonly string[];
  readonly algorithm?: string;
  readonly keyVersion?: number;
  readonly digest?: boolean;
  readonly der?: boolean;
}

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

export function addVerify(program: Command, context: CliContext): void {
  const command = program
    .command('verify')
    .description(
      'Verify the signature of a file or standard input. With --trust, needs no broker, and also verifies the proof that approvers approved these bytes. Exits with code 4 if the signature or the proof is invalid.',
    )
    .argument('<key>', 'key name, such as payments/jwt')
    .argument('[file]', 'signed file (default or -: standard input)')
    .option(
      '--signature <file>',
      'file that contains the binary signature; required, but FILE.sig by default with --trust',
    )
    .option('--trust <file>', "verify offline against a deploy gate's trust file")
    .option('--proof <file>', "with --trust: the signature's proof (default: FILE.proof)")
    .option(
      '--claim <name=value>',
      'with --trust: a bound claim that approvers must have signed, such as the tag (repeatable)',
      collect,
      [],
    )
    .option('--algorithm <name>', 'JOSE algorithm name; required if the key has several')
    .option(
      '--key-version <n>',
      'key version that signed (default: try the active version, then older ones)',
      positiveInteger,
    )
    .option('--digest', 'treat the input as a precomputed digest')
    .option('--der', 'read an ECDSA signature as DER')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile verify payments/jwt README.md --signature README.sig --der --as payments\n',
    )
    .action(async (key: string, file: string | undefined, flags: Flags, asGiven: Command) => {
      if (flags.trust !== undefined) {
        rejectConnectionOptions(asGiven, '--trust does not contact a broker');
        rejectUnusedOptions(asGiven, ONLINE_OPTIONS, '--trust checks the whole file against its proof');
        return await verifyAtGate(context, key, file, flags.trust, flags);
      }
      if (flags.proof !== undefined || flags.claim.length > 0) {
        throw new CliError(EXIT.usage, '--proof and --claim need --trust', {
          advice: `write the trust file with ${commandName('policy trust')}`,
        });
      }
      if (flags.signature === undefined) {
        throw new CliError(EXIT.usage, "required option '--signature <file>' not specified");
      }
      const signature = await readFileBytes(context, flags.signature, MAX_SIGNATURE_BYTES);
      const verified = await withWorkloadClient(context, flags, async (client) => {
        const algorithm = await soleAlgorithm(client, key, flags.keyVersion, flags.algorithm);
        const content = await signedContent(openInput(context, file), algorithm, flags.digest === true);
        return await client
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
      });
      if (flags.json === true) await write(context.stdout, json({ key, ...verified }));
      if (!verified.valid) {
        throw new CliError(EXIT.unverified, `the signature is not valid for \`${key}\` and this input`, {
          advice: untriedAdvice(verified) ?? ADVICE,
        });
      }
      if (flags.json !== true) await write(context.stdout, `valid, by ${key} version ${verified.version}\n`);
    });
  withConnection(withContextOptions(command), context);
}

async function verifyAtGate(
  context: CliContext,
  key: string,
  file: string | undefined,
  trustFile: string,
  flags: Flags,
): Promise<void> {
  const beside = (suffix: string): string => {
    if (file !== undefined && file !== '-') return file + suffix;
    throw new CliError(
      EXIT.usage,
      'name the key and the file, or give --signature and --proof for standard input',
    );
  };
  const proofFile = flags.proof ?? beside('.proof');
  const signature = await readFileBytes(context, flags.signature ?? beside('.sig'), MAX_SIGNATURE_BYTES);
  // The gate loads the policy compiler, which an online check does not need.
  const { verifyOffline } = await import('../proof/verify-offline.ts');
  await verifyOffline(context, {
    key,
    file,
    signature,
    proofFile,
    trustFile,
    claims: flags.claim,
    isJson: flags.json === true,
  });
}
