/** Stops a command that takes files if the shell may have expanded `*` to a name that would be read as an option. */

import { lstatSync, readdirSync } from 'node:fs';
import type { Command } from 'commander';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

/** The names of the arguments that are paths. A test makes the author of any other name decide. */
export const FILE_ARGUMENTS: ReadonlySet<string> = new Set([
  'backup',
  'bundle',
  'csr',
  'directory',
  'file',
  'files',
  'new',
  'new-ca-dir',
  'old',
  'path',
  'policy',
  'tenant=file',
]);

/** Call it before parsing, which answers `--help` and `--version` at once. @throws CliError with exit code 2 */
export function refuseDashedFiles(cwd: string, program: Command, argv: readonly string[]): void {
  if (!takesFiles(selectedCommand(program, argv))) return;
  const end = argv.includes('--') ? argv.indexOf('--') : argv.length;
  // A lone dash means standard input even after `--`.
  const dashed = argv.filter((word, i) => word === '-' || (i <= end && word.startsWith('-')));
  const name = dashed.find((word) => isEntry(cwd, word));
  if (name === undefined) return;
  const meaning = name === '-' ? 'a standard stream' : 'an option';
  throw new CliError(EXIT.usage, `\`${name}\` is the name of a file here, but would be read as ${meaning}`, {
    advice: 'put ./ before file names, as in ./*; if you did not mean that file, move it or change directory',
  });
}

function selectedCommand(program: Command, argv: readonly string[]): Command {
  let selected = program;
  for (const word of argv.filter((one) => !one.startsWith('-'))) {
    const next = selected.commands.find((one) => one.name() === word || one.aliases().includes(word));
    if (next === undefined) break;
    selected = next;
  }
  return selected;
}

function takesFiles({ registeredArguments, options }: Command): boolean {
  if (registeredArguments.some((argument) => FILE_ARGUMENTS.has(argument.name()))) return true;
  return options.some(({ flags }) => flags.endsWith('<files...>'));
}

function isEntry(cwd: string, word: string): boolean {
  // Node decodes every invalid byte of an argument as U+FFFD, so the name cannot be looked up.
  if (word.includes('\ufffd')) return isListed(cwd, word);
  try {
    // Normalizing would turn `--trust=a/../b` into `b`.
    lstatSync(`${cwd}/${word}`);
    return true;
  } catch (error) {
    // A shell expands `*` even in a directory that it can only list.
    return (error as NodeJS.ErrnoException).code === 'EACCES' && isListed(cwd, word);
  }
}

function isListed(cwd: string, word: string): boolean {
  const [first = ''] = word.split('/');
  try {
    return readdirSync(cwd).includes(first);
  } catch {
    return false;
  }
}
