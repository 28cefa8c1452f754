/** Defines the rotation options that `keys rotate` and `rotate` share. */

import { delay } from '../../input/arguments.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { NEXT_SETTINGS, nextSettingsOf } from './key-settings.ts';

export const ROTATION_OPTIONS = {
  '--overlap <duration>': {
    help: 'time between creating the next version and activating it, such as 15m, 8h or 30d (default: 1d for signing keys, otherwise none)',
    parse: delay,
  },
  '--keep <duration>': {
    help: 'how long the previous version stays active for requests that pin it (default: until its last JWT or certificate expires; if it produced anything else, until you deactivate it)',
    parse: delay,
  },
  '--no-wait':
    'activate the next version after the overlap even if workloads have not fetched it, and deactivate the previous one even if they still sign with it; by default the broker waits for affected workloads, for as long as the policy specifies',
  ...NEXT_SETTINGS,
} as const;

export function rotationSettings(flags: FlagsOf<typeof ROTATION_OPTIONS>) {
  const { overlap, keep, wait } = flags;
  return {
    ...nextSettingsOf(flags),
    ...(overlap === undefined ? {} : { overlapSeconds: overlap }),
    ...(keep === undefined ? {} : { keepSeconds: keep }),
    noWait: !wait,
  };
}
