/** Reports options that would have no effect, so that the user does not assume that they were applied. */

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

/** Earlier releases silently ignored these options, so existing scripts may pass them. */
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

/** `names` are attribute names, such as `publicKey`. Options in `WARN_ONLY` cause only a warning. */
export function rejectUnusedOptions(command: Command, names: readonly string[], because: string): void {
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
    throw new CliError(EXIT.usage, `${listed(refused)} would have no effect: ${because}`, {
      advice: 'remove it from the command',
    });
  listeners.get(rootOf(command))?.(`ignoring ${listed(given)}: ${because}`);
}

export function rejectConnectionOptions(command: Command, because: string): void {
  rejectUnusedOptions(command, CONNECTION_OPTIONS, because);
}

const listeners = new WeakMap<Command, (warning: string) => void>();

export function onIgnoredOptions(program: Command, warn: (warning: string) => void): void {
  listeners.set(program, warn);
}

function rootOf(command: Command): Command {
  return command.parent === null ? command : rootOf(command.parent);
}

function pathOf(command: Command): string[] {
  return command.parent === null ? [] : [...pathOf(command.parent), command.name()];
}
