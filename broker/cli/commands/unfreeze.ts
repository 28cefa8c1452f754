/** Defines `lastmile unfreeze`, which lifts a freeze. */

import type { Command } from 'commander';
import { lastmile } from '../../base/command-hint.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { OpenHistory } from '../../evidence/query/open-log.ts';
import { CUT_OFF } from '../../state/cut-offs.ts';
import { collect } from '../input/arguments.ts';
import { ALSO, clientOf, withHistory } from '../investigation/query/open-history.ts';
import { CONTROL, onDemand } from '../runner/connections.ts';
import { changeEach, EACH_OUTCOME, type Outcomes } from '../runner/each-subject.ts';
import { commandsOf, type Input } from '../runner/runner.ts';
import { REASON } from '../shared/common-options.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';
import { printable } from '../shared/output.ts';
import {
  admitKeys,
  admittedKeys,
  cutOffText,
  type Lifted,
  liftCutOff,
  type Sources,
} from './freeze/cut-offs.ts';
import { type Contained, unfreezeWithNewCredentials } from './freeze/new-credentials.ts';
import { searchCredentials } from './freeze/seen-credentials.ts';
import { kindArgument, outcomeLine, SUBJECT_HELP, targetOf } from './freeze/subjects.ts';

const OPTIONS = {
  ...REASON,
  '--new-credentials':
    'for a workload: first freeze every key that the audit logs show for it, and store a cut-off that refuses its certificates and JWTs from before the freeze',
  '--admit <certificate>': {
    help: "with --new-credentials or a cut-off: accept the owner's new key even if its certificate is backdated; a certificate file, or the hex SHA-256 of the public key; repeatable",
    parse: (value: string, earlier: string[] = []) => collect(value, earlier),
  },
  ...ALSO,
} as const;

type UnfreezeFlags = FlagsOf<typeof OPTIONS>;
type UnfreezeInput = Input<{ readonly kind: string; readonly subject: readonly string[] }, UnfreezeFlags>;

export function addUnfreeze(program: Command, context: CliContext): void {
  commandsOf(program, context)('unfreeze', {
    description: "Lift a freeze, or a workload's cut-off. For operators.",
    arguments: { '<kind>': kindArgument([CUT_OFF]), '<subject...>': SUBJECT_HELP },
    options: OPTIONS,
    examples: [
      'lastmile unfreeze workload spiffe://example.org/ns/payments/sa/api --reason "new credential issued"',
      'lastmile unfreeze workload spiffe://example.org/ns/payments/sa/api --new-credentials --reason "INC-12: redeployed"',
    ],
    connection: onDemand(CONTROL),
    prepare({ args, flags }) {
      checkOptions(args.kind, args.subject, flags);
      return admittedKeys(context, flags.admit ?? []);
    },
    run(connect, input) {
      const { context, flags, command, prepared: keys } = input;
      if (flags.newCredentials !== true && keys.length === 0) {
        return connect((client) => unfreezeAll(client, input));
      }
      return withHistory(context, flags, command, (opened) => unfreezeWithCutOff(opened, keys, input));
    },
    ...EACH_OUTCOME,
  });
}

function checkOptions(kind: string, subjects: readonly string[], flags: UnfreezeFlags): void {
  const isContaining = flags.newCredentials === true;
  if (isContaining && kind !== 'workload') {
    throw new CliError(EXIT.usage, '--new-credentials applies only to a workload');
  }
  if (!isContaining && flags.admit === undefined && flags.also.length > 0) {
    throw new CliError(EXIT.usage, '--also needs --new-credentials or --admit');
  }
  if (flags.admit === undefined) return;
  if (!isContaining && kind !== CUT_OFF) {
    throw new CliError(EXIT.usage, '--admit needs --new-credentials, or the kind cut-off');
  }
  if (subjects.length > 1) throw new CliError(EXIT.usage, '--admit needs exactly one workload');
}

function unfreezeAll(client: ControlClient, input: UnfreezeInput): Promise<Outcomes> {
  const { context, flags } = input;
  const { kind, subject: subjects } = input.args;
  return changeEach(input, subjects, {
    async change(argument): Promise<Lifted> {
      if (kind === CUT_OFF) return await liftCutOff(client, argument, flags.reason);
      const { subject } = await targetOf(context, kind, argument);
      const { log, warnings } = await client.admin('Unfreeze', { kind, subject, reason: flags.reason });
      return { kind, subject, log, warnings };
    },
    line: liftedText,
  });
}

function unfreezeWithCutOff(
  opened: OpenHistory,
  keys: readonly string[],
  input: UnfreezeInput,
): Promise<Outcomes> {
  const { args, flags } = input;
  const sources: Sources = {
    client: clientOf(opened),
    search: (workload, time) => searchCredentials(opened.history, workload, time),
  };
  if (args.kind === CUT_OFF) {
    const admit = (name: string) => admitKeys(sources, name, keys, flags.reason);
    return changeEach(input, args.subject, { change: admit, line: liftedText });
  }
  const contain = (name: string) => unfreezeWithNewCredentials(sources, name, keys, flags.reason);
  return changeEach(input, args.subject, { change: contain, line: containedText });
}

function liftedText(lifted: Lifted): string {
  const { cutOff, warnings } = lifted;
  const outcome = cutOff ? cutOffText(cutOff) : outcomeLine(lifted, 'no longer frozen');
  return [outcome, ...warningLines(warnings)].join('\n');
}

function containedText(contained: Contained): string {
  const { subject, cutOff, frozenCredentials, warnings } = contained;
  const admit = lastmile`unfreeze cut-off ${subject} --admit CERTIFICATE --reason '…'`;
  return [
    `credentials frozen: ${frozenCredentials.length}`,
    cutOffText(cutOff),
    outcomeLine(contained, 'no longer frozen'),
    printable(
      `it needs a new key. If the issuer backdates the new certificate past the cut-off, run ${admit}`,
    ),
    ...warningLines(warnings),
  ].join('\n');
}

function warningLines(warnings: readonly string[]): string[] {
  return warnings.map((text) => `warning: ${printable(text)}`);
}
