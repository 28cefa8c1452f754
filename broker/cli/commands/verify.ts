/** Defines `lastmile verify`, which verifies a file's signature. */

import type { Command } from 'commander';
import { commandName } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { collect, positiveInteger } from '../input/arguments.ts';
import { CONTEXT_OPTIONS } from '../input/context-options.ts';
import { openInput } from '../input/files.ts';
import { ALGORITHM } from '../input/key-options.ts';
import { readSignature } from '../proof/signature-form.ts';
import { verifyOnline } from '../proof/verify-online.ts';
import { ANSWER } from '../runner/answer.ts';
import { onDemand, WORKLOAD } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';
import { rejectConnectionOptions, rejectUnusedOptions } from '../shared/unused-options.ts';

const ONLINE_OPTIONS = [
  'algorithm',
  'keyVersion',
  'tool',
  'artefact',
  'reason',
  'ticket',
  'statement',
  'statementSubject',
];

const OPTIONS = {
  '--signature <file>':
    'file that contains the signature (binary, hex or base64); required, but FILE.sig by default with --trust',
  '--trust <file>': once('--trust', "verify offline against a deploy gate's trust file"),
  '--proof <file>': "with --trust: the signature's proof (default: FILE.proof)",
  '--proof-dir <directory>': 'with --trust: where the signatures and proofs are (default: beside each file)',
  '--by-digest <digest>': once(
    '--by-digest',
    'with --trust: verify one sha256:HEX or IMAGE@sha256:HEX, without the file',
  ),
  '--release <directory>': once(
    '--release',
    'with --trust: require exactly the files of one approved list, at their listed paths below this directory',
  ),
  '--claim <name=value>': {
    help: 'with --trust: a bound claim that approvers must have signed, such as the tag; required if the votes bind any (repeatable)',
    parse: collect,
    default: [],
  },
  '--any-release':
    'with --trust: pass every approved release, also an older one, without a --claim that names it',
  ...ALGORITHM,
  '--key-version <n>': {
    help: 'key version that signed (default: try the active version, then older ones)',
    parse: positiveInteger,
  },
  '--digest': 'treat the input as a precomputed digest (binary, hex or base64)',
  '--der': 'read an ECDSA signature as DER',
  ...CONTEXT_OPTIONS,
} as const;

type Flags = FlagsOf<typeof OPTIONS>;

/** If the last value won, as usual, the gate would exit with 0 without having applied the first. */
function once(option: string, help: string) {
  const parse = (value: string, previous: string | undefined): string => {
    if (previous === undefined) return value;
    throw new CliError(EXIT.usage, `${option} is given twice`, { advice: 'run the command once for each' });
  };
  return { help, parse };
}

export function addVerify(program: Command, context: CliContext): void {
  commandsOf(program, context)('verify', {
    description:
      'Verify the signature of a file or standard input. With --trust, needs no broker, and also verifies the proof that approvers approved these bytes; it then takes several files, a whole release or a digest too. Exits with code 4 if the signature or the proof is invalid, and with 5 if the broker left key versions untried.',
    arguments: {
      '<key>': 'key name, such as payments/jwt',
      '[files...]': 'signed file (default or -: standard input), or several with --trust',
    },
    options: OPTIONS,
    examples: ['lastmile verify payments/jwt README.md --signature README.sig --der --as payments'],
    connection: onDemand(WORKLOAD),
    async run(connect, { args, flags, command }) {
      const { trust } = flags;
      if (trust === undefined) {
        const signature = await readSignature(context, onlineSignatureFile(args.files, flags, command));
        const signed = { key: args.key, signature };
        return await connect((client) =>
          verifyOnline(client, signed, openInput(context, args.files[0]), flags),
        );
      }
      rejectConnectionOptions(command, '--trust does not contact a broker');
      rejectUnusedOptions(command, ['digest'], '--trust takes a digest as --by-digest sha256:HEX');
      rejectUnusedOptions(command, ONLINE_OPTIONS, '--trust checks the whole file against its proof');
      // The gate loads the policy compiler, which an online check does not need.
      const { verifyOffline } = await import('../proof/verify-offline.ts');
      return await verifyOffline(context, { ...flags, ...args, trust }, command);
    },
    ...ANSWER,
  });
}

/** @throws CliError if the command line does not fit a check by the broker */
function onlineSignatureFile(files: readonly string[], flags: Flags, command: Command): string {
  const advice = `write the trust file with ${commandName('policy trust')}`;
  if (flags.proof !== undefined || flags.claim.length > 0) {
    throw new CliError(EXIT.usage, '--proof and --claim need --trust', { advice });
  }
  if (
    ['byDigest', 'release', 'proofDir', 'anyRelease'].some(
      (name) => command.getOptionValueSource(name) === 'cli',
    )
  ) {
    throw new CliError(EXIT.usage, '--by-digest, --release, --any-release and --proof-dir need --trust', {
      advice,
    });
  }
  if (files.length > 1) throw new CliError(EXIT.usage, 'too many arguments: several files need --trust');
  if (flags.signature === undefined) {
    throw new CliError(EXIT.usage, "required option '--signature <file>' not specified");
  }
  return flags.signature;
}
