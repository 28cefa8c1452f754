/** Defines the extra files and setup steps that `lastmile init --production --for` generates for a platform. */

import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { shellPath } from '../../../base/command-hint.ts';
import { InitError } from '../../../server/instance/init-error.ts';
import type { ProductionSettings } from './templates.ts';

export interface Platform {
  /** File contents, keyed by path relative to the directory of lastmile.yaml. */
  readonly files: Readonly<Record<string, string>>;
  /** Shell commands that install the PIN from the placeholder PIN-FILE. */
  readonly placePin: readonly string[];
  /** An instruction that ends with a colon, followed by the shell commands that start the broker. */
  readonly start: readonly [string, ...string[]];
  /** Shell commands that deploy an edited file, on platforms where saving it is not enough. */
  readonly afterEdit?: readonly string[];
  /** Another way to start the broker, in the form of `start`. */
  readonly alternative?: readonly string[];
  readonly guide: string;
}

/** Rejects paths that need escaping: unit files and shells escape differently, and `--volume` cannot escape at all. */
export function requireSafePaths(paths: readonly string[]): void {
  const odd = paths.find((path) => !/^[\w/.+@-]+$/.test(path));
  if (odd !== undefined)
    throw new InitError(
      'PLACE_UNUSABLE',
      `${JSON.stringify(odd)} cannot be used in a unit file or script: choose a path with only letters, digits and _ / . + @ -`,
    );
}

/** Returns commands that store the PIN as a systemd credential. The file name becomes the credential name. */
const encryptPin = (file: string): readonly string[] => [
  `install -d -m 0700 ${shellPath(dirname(file))}`,
  `systemd-creds encrypt PIN-FILE ${shellPath(file)}`,
];

const installPin = (file: string): readonly string[] => [
  `${existsSync(file) ? 'chmod 0600' : 'install -D -m 0600 PIN-FILE'} ${shellPath(file)}`,
];

/** Returns the commands that install the PIN on this host. */
export function placePin(directory: string, pin: ProductionSettings['token']['pin']): readonly string[] {
  if (pin === undefined) return [];
  return 'file' in pin ? installPin(pin.file) : encryptPin(join(directory, 'credentials', pin.credential));
}
