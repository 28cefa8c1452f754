/** Defines `lastmile init`, for both development and production. */

import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import { lastmileLine, withOptions } from '../../../base/command-hint.ts';
import { developmentInstance } from '../../../client/default-instance.ts';
import { port } from '../../input/arguments.ts';
import { instanceOption, jsonOption } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { json, printable, write } from '../../shared/output.ts';
import { rejectUnusedOptions } from '../../shared/unused-options.ts';
import {
  initProduction,
  type ProductionFlags,
  refuseProductionOptions,
  warnOfUnappliedOptions,
  withProduction,
} from './init-production.ts';
import { initTasks } from './tasks.ts';

interface Flags extends ProductionFlags {
  readonly instance: string;
  readonly directory?: string;
}

const WORKLOADS_PORT = 7443;
const CONTROL_PORT = 7444;

function isDevelopmentInstance(directory: string): boolean {
  return ['lastmile.yaml', 'pki/DEVELOPMENT'].every((name) => existsSync(join(directory, name)));
}

export function addInit(program: Command, context: CliContext): void {
  const command = program
    .command('init')
    .description(
      'Create a development instance or a production configuration. A development instance has its own CA, X.509-SVIDs, two SoftHSM2 tokens, keys, lastmile.yaml and policy.yaml. Software tokens do not protect keys, so never use it in production. With --production, the command writes a configuration, and with --own-ca also the certificates.',
    )
    .addOption(instanceOption(context).default(developmentInstance(context.env)))
    .option('--directory <dir>', 'alias for --instance')
    .option(
      '--workloads-port <n>',
      'port of the workload listener, on loopback in development; 0 picks a free port',
      port,
      WORKLOADS_PORT,
    )
    .option(
      '--control-port <n>',
      'loopback port of the control listener, for operators and auditors',
      port,
      CONTROL_PORT,
    )
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile init --directory .lastmile\n  lastmile init --production --administrator spiffe://example.org/human/alice --module /opt/hsm/lib/libpkcs11.so --label payments --for systemd\n',
    )
    .action(async (flags: Flags, asGiven: Command) => {
      if (flags.directory !== undefined)
        rejectUnusedOptions(asGiven, ['instance'], '--directory takes precedence');
      if (flags.production === true) {
        const isNamed = asGiven.getOptionValueSource('instance') === 'cli';
        return initProduction(context, asGiven, flags.directory ?? (isNamed ? flags.instance : undefined));
      }
      refuseProductionOptions(asGiven);
      const given = flags.directory ?? flags.instance;
      const directory = resolve(context.cwd, given);
      const changed = !isDevelopmentInstance(directory);
      if (changed) {
        await initTasks.init({
          directory,
          workloadsPort: flags.workloadsPort,
          controlPort: flags.controlPort,
        });
      } else {
        context.warn?.(`${directory} already holds an instance, which keeps its keys, ports and policy`);
        warnOfUnappliedOptions(context, asGiven, []);
      }
      const isDefault = given === asGiven.options.find(({ long }) => long === '--instance')?.defaultValue;
      const next = [lastmileLine`serve`, lastmileLine`keys mine --as payments`].map((line) =>
        withOptions(line, { instance: isDefault ? undefined : given }),
      );
      const text = `Instance ready in ${printable(directory)}

Next, start the broker. In a second terminal, list the keys of the example workload:
${next
  .map(
    (line) => `  ${printable(line)}
`,
  )
  .join('')}`;
      await write(context.stdout, flags.json === true ? json({ directory, next, changed }) : text);
    });
  withProduction(command);
}
