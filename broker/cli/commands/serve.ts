/** Defines `lastmile serve` and its options. */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { stepText } from '../../common/alarms/remedy-text.ts';
import { CliError } from '../../common/errors/cli-error.ts';
import { instanceOption, jsonOption } from '../shared/common-options.ts';
import type { CliContext } from '../shared/context.ts';
import { tasks } from '../shared/local-tasks.ts';
import { rejectUnusedOptions } from '../shared/unused-options.ts';

interface Flags {
  readonly instance: string;
  readonly config?: string;
}

export function addServe(program: Command, context: CliContext): void {
  program
    .command('serve')
    .description('Run the broker. SIGTERM stops it. SIGHUP reloads the configuration and the policy.')
    .addOption(instanceOption(context))
    .option('--config <file>', "configuration file (default: the instance's lastmile.yaml)")
    .addOption(jsonOption())
    .addHelpText('after', '\nExample:\n  lastmile serve --config /etc/lastmile/lastmile.yaml\n')
    .action((flags: Flags, asGiven: Command) => {
      if (flags.config !== undefined) rejectUnusedOptions(asGiven, ['instance'], '--config takes precedence');
      const config =
        flags.config === undefined
          ? resolve(context.cwd, flags.instance, 'lastmile.yaml')
          : resolve(context.cwd, flags.config);
      return tasks.serve(config).catch((error: unknown) => rethrowWithRemedy(error, config));
    });
}

async function rethrowWithRemedy(error: unknown, configFile: string): Promise<never> {
  if (!(error instanceof CliError)) throw error;
  const refusal = await tasks.startRefusalOf(error, configFile);
  if (refusal === undefined) throw error;
  const advice = refusal.remedy.map((step, i) => (i === 0 ? '' : '      ') + stepText(step));
  throw new CliError(error.exitCode, refusal.problem, { advice, cause: error });
}
