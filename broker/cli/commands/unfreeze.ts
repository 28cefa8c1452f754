/** Defines `lastmile unfreeze`, which lifts a freeze. */

import type { Command } from 'commander';
import { lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { CUT_OFF } from '../../state/cut-offs.ts';
import { collect } from '../input/arguments.ts';
import { alsoOption, clientOf, withHistory } from '../investigation/query/open-history.ts';
import { applyToEach } from '../shared/apply-to-each.ts';
import { withConnection, withControlClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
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
import { type FreezeFlags, kindArgument, outcomeLine, SUBJECT_HELP, targetOf } from './freeze/subjects.ts';

interface UnfreezeFlags extends FreezeFlags {
  readonly newCredentials?: boolean;
  readonly admit?: readonly string[];
  readonly also: readonly string[];
}

export function addUnfreeze(program: Command, context: CliContext): void {
  const unfreeze: Command = program
    .command('unfreeze')
    .description("Lift a freeze, or a workload's cut-off. For operators.")
    .addArgument(kindArgument([CUT_OFF]))
    .argument('<subject...>', SUBJECT_HELP)
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .option(
      '--new-credentials',
      'for a workload: first freeze every key that the audit logs show for it, and store a cut-off that refuses its certificates and JWTs from before the freeze',
    )
    .option(
      '--admit <certificate>',
      "with --new-credentials or a cut-off: accept the owner's new key even if its certificate is backdated; a certificate file, or the hex SHA-256 of the public key; repeatable",
      (value: string, earlier: string[] = []) => collect(value, earlier),
    )
    .addOption(alsoOption())
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile unfreeze workload spiffe://example.org/ns/payments/sa/api --reason "new credential issued"\n  lastmile unfreeze workload spiffe://example.org/ns/payments/sa/api --new-credentials --reason "INC-12: redeployed"\n',
    )
    .action(async (kind: string, subjects: readonly string[], flags: UnfreezeFlags) => {
      checkOptions(kind, subjects, flags);
      const keys = await admittedKeys(context, flags.admit ?? []);
      if (flags.newCredentials !== true && keys.length === 0) {
        await unfreezeAll(context, kind, subjects, flags);
        return;
      }
      await withSources(context, flags, unfreeze, (sources) => {
        const isJson = flags.json === true;
        if (kind === CUT_OFF) {
          const admit = (name: string) => admitKeys(sources, name, keys, flags.reason);
          return applyToEach(context, isJson, subjects, admit, liftedText);
        }
        const contain = (name: string) => unfreezeWithNewCredentials(sources, name, keys, flags.reason);
        return applyToEach(context, isJson, subjects, contain, containedText);
      });
    });
  withConnection(unfreeze, context);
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

function unfreezeAll(
  context: CliContext,
  kind: string,
  subjects: readonly string[],
  flags: FreezeFlags,
): Promise<void> {
  return withControlClient(context, flags, (client) =>
    applyToEach(
      context,
      flags.json === true,
      subjects,
      async (argument): Promise<Lifted> => {
        if (kind === CUT_OFF) return await liftCutOff(client, argument, flags.reason);
        const { subject } = await targetOf(context, kind, argument);
        const { log, warnings } = await client.admin('Unfreeze', { kind, subject, reason: flags.reason });
        return { kind, subject, log, warnings };
      },
      liftedText,
    ),
  );
}

function withSources(
  context: CliContext,
  flags: UnfreezeFlags,
  command: Command,
  use: (sources: Sources) => Promise<void>,
): Promise<void> {
  return withHistory(context, flags, command, (opened) =>
    use({
      client: clientOf(opened),
      search: (workload, time) => searchCredentials(opened.history, workload, time),
    }),
  );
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
