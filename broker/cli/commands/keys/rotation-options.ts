/** Defines the rotation options that `keys rotate` and `rotate` share. */

import type { Command } from 'commander';
import { delay } from '../../input/arguments.ts';
import { type NextAlgorithmFlags, withNextAlgorithm } from './next-algorithm.ts';

export interface RotationFlags extends NextAlgorithmFlags {
  readonly overlap?: number;
  readonly keep?: number;
  readonly wait: boolean;
}

export function withRotationOptions(command: Command): void {
  command
    .option(
      '--overlap <duration>',
      'time between creating the next version and activating it, such as 15m, 8h or 30d (default: 1d for signing keys, otherwise none)',
      delay,
    )
    .option(
      '--keep <duration>',
      'how long the previous version stays active for requests that pin it (default: until its last JWT or certificate expires; if it produced anything else, until you deactivate it)',
      delay,
    )
    .option(
      '--no-wait',
      'activate the next version after the overlap even if workloads have not fetched it, and deactivate the previous one even if they still sign with it; by default the broker waits for affected workloads, for as long as the policy specifies',
    );
  withNextAlgorithm(command);
}

export function rotationSettings({
  overlap,
  keep,
  wait,
  algorithm,
  verifiersChecked,
  overruleWorkloads,
}: RotationFlags) {
  return {
    algorithm,
    verifiersChecked,
    overruleWorkloads,
    ...(overlap === undefined ? {} : { overlapSeconds: overlap }),
    ...(keep === undefined ? {} : { keepSeconds: keep }),
    noWait: !wait,
  };
}
