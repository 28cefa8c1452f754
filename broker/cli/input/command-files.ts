/** Tells the output guard which files a command line reads and writes. Every command starts with this. */

import type { Command, Option } from 'commander';
import type { CliContext } from '../shared/context.ts';
import { type OutputGuard, type OutputKind, textsIn } from '../shared/output-guard.ts';
import { FILE_ARGUMENTS } from './dashed-files.ts';

/** `own` is a file or directory that the command itself creates or extends before any request, and never replaces. */
type Role = OutputKind | 'own';

/**
 * The options that name outputs: for one command, or else for all. Every other path counts as an input.
 * A test makes the author of a new option decide.
 */
const OUTPUT_OPTIONS: Readonly<Record<string, Role>> = {
  '--out': 'file',
  '--out-dir': 'directory',
  '--index': 'own',
  'approvals show --attachment': 'file',
  'audit collect-yubihsm --log': 'own',
  'audit copy --out': 'own',
  'audit impact --entries': 'file',
  'audit monitor --state': 'own',
  'audit show --receipt': 'file',
  'ca issue --out': 'own',
  'ca renew --export': 'file',
  'ca sign --out': 'own',
  'doctor --report': 'file',
  'inventory --cbom': 'file',
  'pin seal --out': 'own',
  'random --out': 'new-secret',
  're-encrypt --progress-file': 'own',
  'receipt --entry': 'file',
  'receipt --proof': 'file',
  'sign --proof': 'file',
};

const INPUT = "one of the command's inputs";

/** Returns the words that select a command, such as `keys`, `pool` and `fill`. */
export function wordsOf(command: Command): string[] {
  return command.parent === null ? [] : [...wordsOf(command.parent), command.name()];
}

/** Returns undefined unless the option names an output. */
export function outputRole(command: Command, { long = '' }: Option): Role | undefined {
  return OUTPUT_OPTIONS[[...wordsOf(command), long].join(' ')] ?? OUTPUT_OPTIONS[long];
}

/** @throws CliError if an output cannot be written, or would destroy a file */
export function checkCommandFiles(guard: OutputGuard, { stdin }: CliContext, command: Command): void {
  const valuesOf = (option: Option): string[] => textsIn(command.getOptionValue(option.attributeName()));
  const outputs = command.options.flatMap((option) => {
    const role = outputRole(command, option);
    if (role === undefined || role === 'own') return [];
    return valuesOf(option).map((file) => ({ file, label: `--${option.name()}`, role }));
  });
  if (outputs.length === 0) return;

  if ('fd' in stdin && typeof stdin.fd === 'number') guard.addInput(stdin.fd, "the command's standard input");
  for (const option of command.options) {
    if (outputRole(command, option) !== undefined) continue;
    for (const value of valuesOf(option)) addInputs(guard, value, isPathOption(option));
  }
  for (const [index, argument] of command.registeredArguments.entries()) {
    for (const value of textsIn(command.processedArgs[index])) {
      addInputs(guard, value, FILE_ARGUMENTS.has(argument.name()));
    }
  }
  for (const { file, label, role } of outputs) {
    if (file !== '-') guard.addOutput(file, label, role);
  }
}

export function isPathOption({ flags }: Option): boolean {
  return /[<[].*(file|dir|path|certificate)/.test(flags);
}

/** A path is the whole value, follows `NAME=`, or follows the `@` of an option that also takes text. */
function addInputs(guard: OutputGuard, value: string, isPath: boolean): void {
  if (value.startsWith('@')) guard.addInput(value.slice(1), INPUT);
  if (!isPath || value === '-') return;
  guard.addInput(value, INPUT);
  guard.addInput(value.slice(value.indexOf('=') + 1), INPUT);
}
