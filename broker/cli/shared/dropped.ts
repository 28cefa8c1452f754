/** Reports options that were given and have no effect, because the user believes that they count. */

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

/** By command, the options that earlier releases ignored. Scripts pass them, so they get a warning. Others are refused. */
const WARN_ONLY: Readonly<Record<string, readonly string[]>> = {
  sign: ['encoding'],
  random: ['encoding'],
  mac: ['encoding', 'out'],
  'public-key': ['format'],
  'keys import': ['unwrappingKey', 'mechanism'],
  'policy check': CONNECTION_OPTIONS,
  'policy explain': CONNECTION_OPTIONS,
  'policy simulate': CONNECTION_OPTIONS,
  'policy suggest': CONNECTION_OPTIONS,
  'audit verify': CONNECTION_OPTIONS,
  'audit accept': ['instance'],
  'approvals show': ['json', 'signingInput'],
  'approvals approve': ['yes', 'attachment'],
  init: ['instance'],
  serve: ['instance'],
};

/**
 * Refuses these options if they are on the command line, or warns about those in `WARN_ONLY`.
 *
 * @param names of options as attributes, such as `publicKey`
 * @param because why they have no effect here
 * @throws CliError with exit code 2
 */
export function refuseGiven(command: Command, names: readonly string[], because: string): void {
  const given = command.options.filter(
    (option) =>
      names.includes(option.attributeName()) &&
      command.getOptionValueSource(option.attributeName()) === 'cli',
  );
  if (given.length === 0) return;
  const listed = (options: typeof given) => options.map(({ long, short }) => long ?? short).join(', ');
  const warnOnly = WARN_ONLY[pathOf(command).join(' ')] ?? [];
  const refused = given.filter((option) => !warnOnly.includes(option.attributeName()));
  if (refused.length > 0)
    throw new CliError(EXIT.usage, `${listed(refused)} would change nothing: ${because}`, {
      advice: 'leave it out',
    });
  listeners.get(rootOf(command))?.(`ignoring ${listed(given)}: ${because}`);
}

/** `refuseGiven` for the connection options, where no broker is called. */
export function refuseConnection(command: Command, because: string): void {
  refuseGiven(command, CONNECTION_OPTIONS, because);
}

const listeners = new WeakMap<Command, (warning: string) => void>();

/** Sets where the warnings of all commands of `program` go. */
export function onIgnoredOptions(program: Command, warn: (warning: string) => void): void {
  listeners.set(program, warn);
}

function rootOf(command: Command): Command {
  return command.parent === null ? command : rootOf(command.parent);
}

function pathOf(command: Command): string[] {
  return command.parent === null ? [] : [...pathOf(command.parent), command.name()];
}
