/** `lastmile init`: its options, for development and for production. */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { port } from '../input/arguments.ts';
import { instanceOption } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { refuseGiven } from '../shared/dropped.ts';
import {
  initProduction,
  type ProductionFlags,
  refuseProductionOptions,
  withProduction,
} from './init-production.ts';

interface Flags extends ProductionFlags {
  readonly instance: string;
  readonly directory?: string;
}

const WORKLOADS_PORT = 7443;
const CONTROL_PORT = 7444;

export function addInit(program: Command, context: CliContext): void {
  const command = program
    .command('init')
    .description(
      'Makes a development instance: a CA of its own, X.509-SVIDs, two SoftHSM2 tokens, keys, lastmile.yaml and policy.yaml. Software tokens protect nothing: not for production. With --production it writes a configuration and makes no keys.',
    )
    .addOption(instanceOption(context))
    .option('--directory <dir>', 'the same as --instance')
    .option(
      '--workloads-port <n>',
      'for workloads, on the loopback; 0 lets the system choose',
      port,
      WORKLOADS_PORT,
    )
    .option('--control-port <n>', 'for operators and auditors, on the loopback', port, CONTROL_PORT)
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile init --directory .lastmile\n  lastmile init --production --administrator spiffe://example.org/human/alice --module /opt/hsm/lib/libpkcs11.so --label payments --for systemd\n',
    )
    .action((flags: Flags, asGiven: Command) => {
      if (flags.directory !== undefined) refuseGiven(asGiven, ['instance'], '--directory says where');
      if (flags.production === true) {
        const isNamed = asGiven.getOptionValueSource('instance') === 'cli';
        return initProduction(context, asGiven, flags.directory ?? (isNamed ? flags.instance : undefined));
      }
      refuseProductionOptions(asGiven);
      return context.init({
        directory: resolve(context.cwd, flags.directory ?? flags.instance),
        workloadsPort: flags.workloadsPort,
        controlPort: flags.controlPort,
      });
    });
  withProduction(command);
}
