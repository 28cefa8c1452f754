/** Defines the options that set a request's context. */

import { type Command, InvalidArgumentError } from 'commander';
import { CONTEXT_FIELDS, type ContextField, contextProblem } from '../../proto/context-limits.ts';

const HELP: Readonly<Record<ContextField, string>> = {
  tool: 'the program that uses the key',
  artefact: 'the object of the operation, such as a file name',
  reason: 'why the key is used',
  ticket: 'a reference to a change or an incident',
};

/** Read the result with `contextOf(flags)`. */
export function withContextOptions(command: Command): Command {
  for (const field of CONTEXT_FIELDS)
    command.option(`--${field} <text>`, `request context: ${HELP[field]}`, (text: string) => {
      const problem = contextProblem({ [field]: text });
      if (problem !== undefined) throw new InvalidArgumentError(`The ${problem}.`);
      return text;
    });
  return withStatementOptions(command);
}

export function withStatementOptions(command: Command): Command {
  return command
    .option(
      '--statement <file>',
      'signed in-toto statement to present, such as build provenance (repeatable)',
      (file: string, earlier: readonly string[] = []) => [...earlier, file],
    )
    .option('--statement-subject <digest>', 'use only this subject of a statement, as sha256:HEX');
}
