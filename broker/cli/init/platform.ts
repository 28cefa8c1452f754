/** What runs a production broker, as `lastmile init --production --for` sees it: further files, and some of the steps. */

import { dirname } from 'node:path';
import { InitError } from '../../server/dev/init-error.ts';

export interface Platform {
  /** Text by path, from the directory of lastmile.yaml. */
  readonly files: Readonly<Record<string, string>>;
  /** Shell lines that put the PIN, which is in PIN-FILE, where the broker finds it. */
  readonly placePin: readonly string[];
  /** A sentence that ends with a colon, and the shell lines that follow it. */
  readonly start: readonly [string, ...string[]];
  /** Shell lines that bring an edited file to the broker, where saving it does not. */
  readonly afterEdit?: readonly string[];
  /** Where to read on. */
  readonly guide: string;
}

/**
 * Unit files, shells and `--volume` each have their own characters to escape, and `--volume` has no way to.
 *
 * @throws InitError (`PLACE_UNUSABLE`)
 */
export function refuseOddPaths(paths: readonly string[]): void {
  const odd = paths.find((path) => !/^[\w/.+@-]+$/.test(path));
  if (odd !== undefined)
    throw new InitError(
      'PLACE_UNUSABLE',
      `${JSON.stringify(odd)} cannot be written into a unit or a script as it is: choose a path of letters, digits and _ / . + @ -`,
    );
}

/** For a PIN that is a systemd credential, which takes its name from the file. */
export const encryptPin = (file: string): readonly string[] => [
  `install -d -m 0700 ${dirname(file)}`,
  `systemd-creds encrypt PIN-FILE ${file}`,
];

/** For a PIN that is read from a file. */
export const installPin = (file: string): readonly string[] => [`install -D -m 0600 PIN-FILE ${file}`];
