/** Refuses options that would have no effect, so that the user does not assume that they were applied. */

import type { Command } from 'commander';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

const CONNECTION_OPTIONS = [
  'instance',
  'as',
  'target',
  'control',
  'brokerId',
  'certificate',
  'privateKey',
  'trustBundle',
  'timeout',
];

/** `names` are attribute names, such as `publicKey`. @throws CliError */
export function rejectUnusedOptions(command: Command, names: readonly string[], because: string): void {
  const given = command.options.filter(
    (option) =>
      names.includes(option.attributeName()) &&
      command.getOptionValueSource(option.attributeName()) === 'cli',
  );
  if (given.length === 0) return;
  const listed = given.map(({ long, short }) => long ?? short).join(', ');
  throw new CliError(EXIT.usage, `${listed} would have no effect: ${because}`, {
    advice: 'remove it from the command',
  });
}

export function rejectConnectionOptions(command: Command, because: string): void {
  rejectUnusedOptions(command, CONNECTION_OPTIONS, because);
}
