/** Stops a command whose command line has a secret in place of a path, before any message can quote it. */

import type { Command } from 'commander';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { isDocument, isMisplacedSecret, NAMES_NO_FILE } from '../../common/text/secret-path.ts';

export const CONNECTION_GROUP = 'Connection options:';

const PATH_OPTION = /<(file|path|dir)/;
const SECRET_OPTION = /(pin|password|passphrase|secret|token)-file$|^(private|signing|ssh|jws)-key$/;
/** As connection options, these accept PEM text, and the SDK decides what its errors show. */
const PEM_OPTIONS = ['certificate', 'private-key', 'trust-bundle'];

/** @throws CliError unless `value` names a file, or looks like a path that messages may quote */
export function requirePath(cwd: string, setting: string, value: string): void {
  if (value === '' || value === '-') return;
  if (isMisplacedSecret(cwd, value)) throw new CliError(EXIT.usage, `${setting} ${NAMES_NO_FILE}`);
}

/** @throws CliError */
export function checkPathOptions(cwd: string, command: Command): void {
  for (const option of command.options.filter(({ flags }) => PATH_OPTION.test(flags))) {
    const name = option.name();
    if (option.helpGroupHeading === CONNECTION_GROUP && PEM_OPTIONS.includes(name)) continue;
    const values = [command.getOptionValue(option.attributeName()) ?? []].flat().map(String);
    for (const value of SECRET_OPTION.test(name) ? values : values.filter(isDocument)) {
      requirePath(cwd, `--${name}`, value);
    }
  }
}
