/** Defines the options for changing a key's algorithm when its next version is created. */

import type { Command } from 'commander';

export interface NextAlgorithmFlags {
  readonly algorithm: string;
  readonly verifiersChecked: string;
  readonly overruleWorkloads: boolean;
}

export function withNextAlgorithm(command: Command): void {
  command
    .option('--algorithm <name>', 'of the next version, by its JOSE name; default the same', '')
    .option(
      '--verifiers-checked <text>',
      'with another algorithm: how you know that whoever verifies takes it; goes into the log',
      '',
    )
    .option(
      '--overrule-workloads',
      'with --verifiers-checked: also where workloads have stated that they do not take it',
      false,
    );
}
