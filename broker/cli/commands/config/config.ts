/** Defines `lastmile config`, which validates, compares and reloads lastmile.yaml. */

import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import { commandName, lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { ConfigurationChange__Output } from '../../../proto/gen/lastmile/v1/ConfigurationChange.ts';
import { readFileBytes } from '../../input/files.ts';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { instanceOption, jsonOption } from '../../shared/common-options.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { fields, json, printable, table, write } from '../../shared/output.ts';
import { whileSelfTestsProgress } from '../../shared/self-test-progress.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';

const checkConfig = lazy(async () => (await import('./check-config.ts')).checkConfig);
const shareFiles = lazy(async () => (await import('./share-files.ts')).shareFiles);

const MAX_CONFIG_BYTES = 1 << 20;

export function addConfig(program: Command, context: CliContext): void {
  const config = program
    .command('config')
    .description('Check, compare and reload lastmile.yaml while the broker runs.');
  config
    .command('check')
    .argument('[file]', "configuration file (default: the instance's lastmile.yaml)")
    .description(
      "Validate a configuration file with the same checks as startup. Covers its content, the owners and modes of the files it refers to, the certificates, the trust bundle and the user's privileges. Needs no running broker, but run it on the broker's machine as the broker's user, or as root if `isolation.uid` is set. Missing privileges are an error for the user in `isolation.uid`, and otherwise a warning.",
    )
    .addOption(instanceOption(context))
    .option('--destination <file>', 'check the file as if it had been moved to this path')
    .addOption(jsonOption())
    .addHelpText('after', '\nExample:\n  lastmile config check\n')
    .action(
      async (
        given: string | undefined,
        flags: Pick<ConnectionFlags, 'instance' | 'json'> & { readonly destination?: string },
        asGiven: Command,
      ) => {
        if (given !== undefined) rejectUnusedOptions(asGiven, ['instance'], 'a file was specified');
        const file = resolve(context.cwd, given ?? `${flags.instance}/lastmile.yaml`);
        const destination = configFileAt(resolve(context.cwd, flags.destination ?? file));
        const { sha256, warnings } = await checkConfig(file, destination);
        const text = `${fields([
          ['valid', file],
          ['SHA-256', sha256],
        ])}${warningLines(warnings)}`;
        await write(context.stdout, flags.json === true ? json({ file, sha256, warnings }) : text);
      },
    );
  addShare(config, context);
  const add = commandsOf(config, context);
  add('diff', {
    description: `Compare a file with the active configuration. Exits with code 1 if the broker would reject it. To validate the files it refers to, use ${commandName('config check')}. For operators.`,
    arguments: { '[file]': 'configuration file (default: the broker’s own file)' },
    examples: ['lastmile config diff'],
    connection: CONTROL,
    prepare: async ({ args: { file } }) =>
      file === undefined ? {} : { file, content: await readFileBytes(context, file, MAX_CONFIG_BYTES) },
    run: (client, { prepared }) => client.admin('DiffConfiguration', prepared),
    text: ({ changes }) => changeTable(changes) || 'No difference.\n',
    verdict({ warnings, objections }) {
      for (const warning of warnings) context.warn?.(warning);
      if (objections.length === 0) return;
      throw new CliError(
        EXIT.failed,
        `the broker would reject this configuration: ${printable(objections.join('; '))}`,
      );
    },
  });
  add('reload', {
    description:
      'Reload the configuration and wait until it is applied. Covers lastmile.yaml, the certificates, the trust bundle and the secrets of the egress process. Prints the latest change, even if the broker had already applied it automatically. For operators.',
    examples: ['lastmile config reload'],
    connection: CONTROL,
    // Use a longer timeout, because workers may have to start and self-test their keys.
    timeoutSeconds: 30,
    run: (client) => whileSelfTestsProgress(client, () => client.admin('ReloadConfiguration', {})),
    text(answer) {
      const text = fields([
        ['active', answer.sha256],
        ['since', answer.since],
        ['runtime manifest', answer.softwareGeneration],
        ['log entry', answer.log?.leafIndex],
      ]);
      const more = changeTable(answer.changes) + warningLines(answer.warnings);
      return `${text}${more && '\n'}${more}`;
    },
    verdict({ refusedFiles }) {
      if (refusedFiles.length === 0) return;
      throw new CliError(EXIT.failed, printable(refusedFiles.join('; ')), {
        advice: `fix these files, then run ${lastmile`config reload`}`,
      });
    },
  });
}

function addShare(config: Command, context: CliContext): void {
  config
    .command('share')
    .argument('[file]', "configuration file (default: the instance's lastmile.yaml)")
    .description(
      'Let a broker without root read the files that it needs. Gives its group read access to the configuration file, the files that it names in the instance directory, and the client profile `backup`. Run it as root after you create or replace one of them. Changes nothing unless `isolation.uid` is set.',
    )
    .addOption(instanceOption(context))
    .addOption(jsonOption())
    .addHelpText('after', '\nExample:\n  lastmile config share\n')
    .action(
      async (
        given: string | undefined,
        flags: Pick<ConnectionFlags, 'instance' | 'json'>,
        asGiven: Command,
      ) => {
        if (given !== undefined) rejectUnusedOptions(asGiven, ['instance'], 'a file was specified');
        const shared = await shareFiles(
          configFileAt(resolve(context.cwd, given ?? `${flags.instance}/lastmile.yaml`)),
        );
        const changed = shared.length > 0;
        const text = changed ? fields(shared.map((path) => ['shared', path])) : 'Nothing to change.\n';
        await write(context.stdout, flags.json === true ? json({ changed, shared }) : text);
      },
    );
}

/** A directory stands for its lastmile.yaml. Otherwise, relative paths would be checked in its parent. */
function configFileAt(path: string): string {
  return existsSync(`${path}/.`) ? join(path, 'lastmile.yaml') : path;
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
