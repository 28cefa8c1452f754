/**
 * Defines `lastmile config`, which validates lastmile.yaml, compares it with the active configuration and reloads it.
 */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { commandName, lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { ConfigurationChange__Output } from '../../proto/gen/lastmile/v1/ConfigurationChange.ts';
import { readWhole } from '../input/files.ts';
import {
  atControl,
  type ConnectionFlags,
  instanceOption,
  jsonOption,
  withConnection,
} from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { refuseGiven } from '../shared/dropped.ts';
import { fields, json, printable, table, write } from '../shared/output.ts';
import { tasks } from './tasks.ts';

const MAX_CONFIG_BYTES = 1 << 20;

export function addConfig(program: Command, context: CliContext): void {
  const config = program
    .command('config')
    .description('lastmile.yaml, which changes while the broker serves.');
  config
    .command('check')
    .argument('[file]', 'default: lastmile.yaml of the instance')
    .description(
      'Checks a configuration as a start does: its text, the owners and modes of the files that it names, certificates and trust bundle. Needs no broker; run it on its machine, as its user.',
    )
    .addOption(instanceOption(context))
    .addOption(jsonOption())
    .addHelpText('after', '\nExample:\n  lastmile config check\n')
    .action(
      async (
        given: string | undefined,
        flags: Pick<ConnectionFlags, 'instance' | 'json'>,
        asGiven: Command,
      ) => {
        if (given !== undefined) refuseGiven(asGiven, ['instance'], 'the file is named');
        const file = resolve(context.cwd, given ?? `${flags.instance}/lastmile.yaml`);
        const { sha256, warnings } = await tasks.checkConfig(file);
        const text = `${fields([
          ['valid', file],
          ['SHA-256', sha256],
        ])}${warningLines(warnings)}`;
        await write(context.stdout, flags.json === true ? json({ file, sha256, warnings }) : text);
      },
    );
  const diff = config
    .command('diff')
    .argument('[file]', 'default: the broker’s own file')
    .description(
      `What a file would change of the configuration in force; exit code 1 when the broker would refuse it. The files that it names are left to ${commandName('config check')}. For operators.`,
    )
    .addHelpText('after', '\nExample:\n  lastmile config diff\n')
    .action(async (file: string | undefined, flags: ConnectionFlags) => {
      const request =
        file === undefined ? {} : { file, content: await readWhole(context, file, MAX_CONFIG_BYTES) };
      const answer = await atControl(context, flags, (client) => client.admin('DiffConfiguration', request));
      await write(
        context.stdout,
        flags.json === true ? json(answer) : changeTable(answer.changes) || 'No difference.\n',
      );
      if (answer.objections.length > 0)
        throw new CliError(
          EXIT.failed,
          `the broker would refuse it: ${printable(answer.objections.join('; '))}`,
        );
    });
  withConnection(diff, context);
  const reload = config
    .command('reload')
    .description(
      'Has the broker read lastmile.yaml, its certificates, the trust bundle and the courier’s secrets now, and waits until they are in force. Prints the last change, also where the broker had noticed it by itself. For operators.',
    )
    .addHelpText('after', '\nExample:\n  lastmile config reload\n')
    .action(async (flags: ConnectionFlags) => {
      const answer = await atControl(context, flags, (client) => client.admin('ReloadConfiguration', {}));
      const text = fields([
        ['in force', answer.sha256],
        ['since', answer.since],
        ['software generation', answer.softwareGeneration],
        ['log entry', answer.log?.leafIndex],
      ]);
      const more = changeTable(answer.changes) + warningLines(answer.warnings);
      await write(context.stdout, flags.json === true ? json(answer) : `${text}${more && '\n'}${more}`);
      if (answer.refusedFiles.length > 0)
        throw new CliError(EXIT.failed, printable(answer.refusedFiles.join('; ')), {
          advice: `correct what it names, then ${lastmile`config reload`}`,
        });
    });
  // Use a longer timeout, because workers may have to start and self-test their keys.
  withConnection(reload, context, 30);
}

function changeTable(changes: readonly ConfigurationChange__Output[]): string {
  const rows = changes.map(({ key, change, needsRestart }) => [
    key,
    needsRestart === '' ? 'live' : 'restart',
    change,
  ]);
  return rows.length === 0 ? '' : table(['KEY', 'HOW', 'CHANGE'], rows);
}

function warningLines(warnings: readonly string[]): string {
  return warnings.map((warning) => `warning: ${printable(warning)}\n`).join('');
}
