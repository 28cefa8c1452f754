/** Defines the rotation options that `keys rotate` and `rotate` share. */

import type { Command } from 'commander';
import { delay } from '../input/arguments.ts';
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
      'between the making of the next version and its use, as 15m, 8h or 30d; default 1d for keys that sign, no time for others',
      delay,
    )
    .option(
      '--keep <duration>',
      'how long the one before stays active for who names it; default until its last JWT or certificate has expired, and where it made anything else until you deactivate it',
      delay,
    )
    .option(
      '--no-wait',
      'use the next version after the overlap, whoever does not know it; default is to wait for workloads that would notice, as long as the policy says',
    );
  withNextAlgorithm(command);
}

/** Converts the flags to request fields. */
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
