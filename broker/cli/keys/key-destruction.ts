/**
 * Defines `lastmile keys outstanding`, which counts the ciphertexts that depend on a key version, and `keys destroy`.
 */

import type { Command } from 'commander';
import { lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { positiveInteger } from '../input/arguments.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { eachOf } from '../shared/each-of.ts';
import { json, printable, table, write } from '../shared/output.ts';
import { versionOfKey } from './key-lifecycle.ts';

interface DestroyFlags extends ConnectionFlags {
  readonly reason: string;
  readonly abandon?: number;
}

export function addKeyDestruction(keys: Command, context: CliContext): void {
  addOutstanding(keys, context);
  addDestroy(keys, context);
}

function addOutstanding(keys: Command, context: CliContext): void {
  const outstanding = keys
    .command('outstanding')
    .description(
      'What a version has encrypted and nobody has encrypted anew since, by workload: without the version it is lost. Counted from the log. For operators.',
    )
    .argument('<key@version>', 'such as payments/data@1')
    .addHelpText(
      'after',
      '\nA log of many millions of entries takes longer than 5 seconds: give it --timeout, up to limits.max_deadline of lastmile.yaml.\n\nExample:\n  lastmile keys outstanding payments/data@1\n',
    )
    .action(async (id: string, flags: ConnectionFlags) => {
      const wanted = versionOfKey(id);
      const found = await atControl(context, flags, (client) => client.admin('GetOutstanding', wanted));
      if (flags.json === true) {
        await write(context.stdout, json(found));
        return;
      }
      const { total, workloads, unseen } = found;
      const rows = workloads.map((one) => [one.workload || '(others)', one.ciphertexts, one.lastAt]);
      const all = `${total} in all${total === 0 ? '' : `; ${lastmile`re-encrypt DIRECTORY --key ${wanted.key}`} encrypts them anew`}\n`;
      await write(
        context.stdout,
        `${total === 0 ? '' : table(['WORKLOAD', 'CIPHERTEXTS', 'LAST MADE'], rows)}${all}${unseen === '' ? '' : `There may be more: ${printable(unseen)}.\n`}`,
      );
    });
  withConnection(outstanding, context);
}

function addDestroy(keys: Command, context: CliContext): void {
  const destroy = keys
    .command('destroy')
    .description(
      'Uses a deactivated or compromised version for nothing, and destroys it on all of its tokens a week later, or when the policy says. Refused while something is encrypted with it. For operators.',
    )
    .argument('<key@version...>', 'one or several, such as payments/jwt@1')
    .requiredOption('--reason <text>', 'goes into the log')
    .option(
      '--abandon <number>',
      'lose what it has encrypted: as many ciphertexts as `keys outstanding` counts',
      positiveInteger,
    )
    .addHelpText(
      'after',
      `\nExamples:\n  lastmile keys destroy payments/jwt@1 --reason 'replaced a year ago'\n  lastmile keys destroy payments/data@1 --abandon 12 --reason 'test data'\n`,
    )
    .action(async (ids: readonly string[], flags: DestroyFlags) => {
      const { reason, abandon = 0 } = flags;
      const wanted = new Map(ids.map((id) => [id, versionOfKey(id)]));
      if (abandon > 0 && wanted.size > 1)
        throw new CliError(EXIT.usage, '--abandon is what is lost with one version: name that alone');
      await atControl(context, flags, (client) =>
        eachOf(
          context,
          flags.json === true,
          [...wanted.keys()],
          (id) => client.admin('DestroyKeyVersion', { ...wanted.get(id)!, reason, abandon }),
          ({ version, unseen }, id) =>
            `${printable(id)} is used for nothing, and destroyed on its tokens from ${version?.destroyAt} on; until then it comes back with ${lastmile`keys resume ${id} --reason '…'`}${unseen === '' ? '' : `. More may be lost than is counted: ${printable(unseen)}`}`,
        ),
      );
    });
  withConnection(destroy, context);
}
