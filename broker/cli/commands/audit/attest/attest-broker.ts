/** Implements `lastmile audit attest-broker`, which checks the hardware evidence of each broker. */

import type { Command } from 'commander';
import { SerialWork } from '../../../../base/serial-work.ts';
import { messageOf } from '../../../../base/unknown.ts';
import { LastmileError } from '../../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { isDefaultMeasurement } from '../../../../proto/default-measurements.ts';
import { readVerifierKeys, verifierKeyOptions } from '../../../input/verifier-key.ts';
import { OWN_CONNECTIONS } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import { type ConnectionFlags, listedBrokers, withControlClient } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { askMembers } from '../../../shared/members.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { fields, printable } from '../../../shared/output.ts';
import type { BrokerAppraisal } from './broker-appraiser.ts';

interface Outcome extends Partial<BrokerAppraisal> {
  readonly address?: string | undefined;
  readonly result: 'attested' | 'mismatch' | 'unchecked';
  readonly problems: readonly string[];
}

const OPTIONS = {
  '--expect <file>': {
    help: 'YAML file with one source in the format of attestation.hardware',
    required: true,
  },
  ...verifierKeyOptions(
    'trusted verifier key of the log, or @FILE; default: the key that the evidence covers',
  ),
} as const;

type Flags = FlagsOf<typeof OPTIONS> & ConnectionFlags;

export function addAttestBroker(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('attest-broker', {
    summary: "verify each broker's hardware evidence",
    description:
      "Verify fresh hardware evidence from each broker in the client profile. It must cover this connection's TLS key, the audit log's key and the runtime manifest. Exit code 4 on a mismatch, 5 if a broker has no evidence or a cluster member was not checked.",
    options: OPTIONS,
    examples: ['lastmile audit attest-broker --expect brokers.yaml'],
    connection: OWN_CONNECTIONS,
    timeoutSeconds: 60,
    run: (_, { context, flags }) => attestEach(context, flags),
    text: (brokers) => brokers.map(describe).join('\n'),
    json: (brokers) => ({ brokers }),
    verdict(brokers) {
      const named = (wanted: Outcome['result']) =>
        brokers
          .filter(({ result }) => result === wanted)
          .map(nameOf)
          .join(', ');
      if (named('mismatch'))
        throw new CliError(EXIT.unverified, `attestation failed for ${named('mismatch')}`);
      if (named('unchecked')) throw new CliError(EXIT.incomplete, `not checked: ${named('unchecked')}`);
    },
  });
}

/** Checks every address, even if two claim the same origin: one of them could be a relay. */
async function attestEach(context: CliContext, flags: Flags): Promise<Outcome[]> {
  // Import lazily, so that other audit commands do not load the broker's configuration and verifiers.
  const { readExpectation } = await import('./expectation.ts');
  const { BrokerAppraiser } = await import('./broker-appraiser.ts');
  const trustedKeys = await readVerifierKeys(context, flags.verifierKey);
  await using appraiser = new BrokerAppraiser(context, await readExpectation(context, flags.expect));
  const queue = new SerialWork();
  const appraise = (at: ConnectionFlags) =>
    queue.enqueue(() => withControlClient(context, at, (client) => appraiser.appraise(client, trustedKeys)));
  const listed = listedBrokers(context, flags);
  if (listed.length === 0) {
    const [result] = await Promise.allSettled([appraise(flags)]);
    const outcome = outcomeOf(result, flags.control, true);
    const others = flags.control === undefined ? (outcome.otherOrigins ?? []) : [];
    return [outcome, ...others.map(unreached)];
  }
  const { attempts, absent } = await askMembers(context, listed, (control) =>
    appraise({ ...flags, control }),
  );
  return [
    ...attempts.map((one) => outcomeOf(one, one.address, attempts.length === 1)),
    ...absent.map(({ origin }) => unreached(origin)),
  ];
}

/** @throws a usage error, and the failed call of the only broker */
function outcomeOf(
  result: PromiseSettledResult<BrokerAppraisal>,
  address: string | undefined,
  isOnlyBroker: boolean,
): Outcome {
  if (result.status === 'fulfilled') {
    const { otherAddresses: _otherAddresses, ...appraisal } = result.value;
    return { address, result: appraisal.problems.length > 0 ? 'mismatch' : 'attested', ...appraisal };
  }
  const error: unknown = result.reason;
  const isMismatch = error instanceof CliError && error.exitCode === EXIT.unverified;
  if (error instanceof CliError && !isMismatch) throw error;
  const isCallFailure =
    error instanceof LastmileError && !/^(OPERATION_UNSUPPORTED|EVIDENCE_)/.test(error.reason);
  if (isCallFailure && isOnlyBroker) throw error;
  return { address, result: isMismatch ? 'mismatch' : 'unchecked', problems: [messageOf(error)] };
}

function unreached(origin: string): Outcome {
  const problems = ["it gave valid evidence at no address in the client profile's `controls`"];
  return { origin, result: 'unchecked', problems };
}

function nameOf({ origin, address }: Outcome): string {
  return `${origin ?? 'the broker'}${address ? ` at ${address}` : ''}`;
}

function describe(outcome: Outcome): string {
  const { result, problems, measured = {}, pinned = [], selfReported = {}, bound, manifest } = outcome;
  const head = [`${nameOf(outcome)}: ${result}`, ...problems].map((line) => printable(line)).join('\n  ');
  if (bound === undefined) return `${head}\n`;
  const section = (title: string, pairs: [string, string][]) =>
    `${title}:\n${fields(pairs).replace(/^(?=.)/gm, '  ')}`;
  const note = (name: string, value: string) =>
    `${pinned.includes(name) ? 'pinned' : 'not pinned'}${isDefaultMeasurement(value) ? ', measures nothing' : ''}`;
  return [
    `${head}\n`,
    section(
      'Measured by the hardware',
      Object.entries(measured).map(([name, value]) => [name, `${value} (${note(name, value)})`]),
    ),
    section('Bound to the evidence', [
      ['TLS key', bound.tlsKeySha256],
      ['log key', bound.verifierKey],
      ['manifest', `entry ${manifest?.leafIndex}, with a valid receipt`],
    ]),
    section(
      "Self-reported, and reliable only if a pinned measurement covers Lastmile's image",
      ['version', 'build', 'node', 'nodeBinary', 'configuration', 'trustBundle'].map((name) => [
        name,
        String(selfReported[name] ?? ''),
      ]),
    ),
  ].join('');
}
