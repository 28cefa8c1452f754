/** Defines `lastmile receipt`, which fetches proof that one of the caller's key uses is in the audit log. */

import type { Command } from 'commander';
import { leafHash } from '../../audit/tlog/hash.ts';
import { commandName } from '../../base/command-hint.ts';
import type { LogPosition } from '../../client/inputs-and-results.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { checkReceipt, checkReceiptWitnesses } from '../../evidence/shared/check-receipt.ts';
import { count } from '../input/arguments.ts';
import { writeOutput } from '../input/files.ts';
import { verifierKeyOptions } from '../input/verifier-key.ts';
import { readTrustOptions, WITNESS_POLICY } from '../input/witness-policy.ts';
import { fetchReceipt, isOtherLog, proofOf, warnIfUnapproved, writeProof } from '../proof/fetch-proof.ts';
import { OWN_CONNECTIONS } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import { OUT } from '../shared/common-options.ts';
import { type ConnectionFlags, readProfile, withWorkloadClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';
import { printable } from '../shared/output.ts';
import { requireProfileField } from '../shared/profile.ts';

const OPTIONS = {
  ...OUT,
  '--entry <file>': "write the entry's exact bytes to this file",
  '--proof <file>': 'save the receipt with its approval request and votes, for a deploy gate',
  ...verifierKeyOptions("the audit log's verifier key (C2SP signed note) or @FILE, from a trusted source"),
  ...WITNESS_POLICY,
} as const;

type Flags = FlagsOf<typeof OPTIONS> & ConnectionFlags;

export function addReceipt(program: Command, context: CliContext): void {
  commandsOf(program, context)('receipt', {
    description: `Get the receipt for one of your own audit entries. The receipt (c2sp.org/tlog-proof@v1) includes the witnesses' cosignatures. --verifier-key verifies it locally, and --witness-policy also verifies the cosignatures. Exits with code 4 if verification fails. Auditors use ${commandName('audit show')} instead.`,
    arguments: {
      '<leaf>': {
        help: "leaf index of the entry, from the operation's result; in a cluster, LEAF@ORIGIN",
        parse: logPosition,
      },
    },
    options: OPTIONS,
    examples: ['lastmile receipt 17 --as payments --out 17.tlog-proof --entry 17.json'],
    connection: OWN_CONNECTIONS,
    async prepare({ flags }) {
      const { verifierKeys, witnessPolicy } = await readTrustOptions(context, flags);
      if (witnessPolicy !== undefined && verifierKeys === undefined) {
        throw new CliError(
          EXIT.usage,
          'a witness policy needs a verifier key, because witnesses cosign many logs',
          { advice: 'give --verifier-key, or add a log line to the witness policy' },
        );
      }
      return { verifierKeys, witnessPolicy };
    },
    async run(_, { args: { leaf: position }, flags, prepared: { verifierKeys, witnessPolicy } }) {
      const { leafIndex } = position;
      const receiptOf = await findReceipt(context, flags, position);
      const { receipt, entry } = receiptOf;
      const leaf = leafHash(entry);
      const treeSize =
        verifierKeys === undefined ? undefined : checkReceipt(receipt, leaf, leafIndex, verifierKeys);
      const witnessing = checkReceiptWitnesses(receipt, witnessPolicy);
      await saveParts(context, flags, receiptOf);
      return { leafIndex, receipt, entry: Buffer.from(entry).toString('utf8'), treeSize, witnessing };
    },
    data({ receipt }, { flags }) {
      if (flags.out !== undefined) return Buffer.from(receipt);
      return flags.proof === undefined ? printable(receipt, '\n') : undefined;
    },
    writesDataLast: true,
  });
}

/** Writes the files of `--entry` and `--proof`. */
async function saveParts(
  context: CliContext,
  flags: Flags,
  receiptOf: Awaited<ReturnType<typeof fetchReceipt>>,
): Promise<void> {
  if (flags.entry !== undefined) await writeOutput(context, flags.entry, [receiptOf.entry]);
  if (flags.proof !== undefined) {
    const proof = proofOf(receiptOf);
    warnIfUnapproved(context, proof);
    await writeProof(context, flags.proof, proof);
  }
}

function logPosition(text: string): LogPosition {
  const [leaf = '', ...origin] = text.split('@');
  return { leafIndex: count(leaf), origin: origin.join('@') };
}

/** Each broker has its own audit log, so a position with an origin is tried at each of the profile's targets. */
async function findReceipt(
  context: CliContext,
  flags: Flags,
  position: LogPosition,
): ReturnType<typeof fetchReceipt> {
  const fetchFrom = (target: string) =>
    withWorkloadClient(context, { ...flags, target }, (client) =>
      fetchReceipt(client, position, flags.proof !== undefined),
    );
  const targets = flags.target ?? requireProfileField(readProfile(context, flags, 'target'), 'target');
  if (position.origin === '') {
    if (flags.proof === undefined || !targets.includes(',')) return await fetchFrom(targets);
    throw new CliError(EXIT.usage, `each broker has its own entry ${position.leafIndex}`, {
      advice: 'give LEAF@ORIGIN, from `log` in the --json output of the signing command, or one --target',
    });
  }
  const errors: LastmileError[] = [];
  for (const target of targets.split(',')) {
    try {
      return await fetchFrom(target.trim());
    } catch (error) {
      if (!(error instanceof LastmileError)) throw error;
      errors.push(error);
    }
  }
  throw errors.find((error) => !isOtherLog(error)) ?? errors[0];
}
