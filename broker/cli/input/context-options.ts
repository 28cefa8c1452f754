/** Defines the options that set a request's context. */

import { InvalidArgumentError } from 'commander';
import { type ContextField, contextProblem } from '../../base/context-limits.ts';

export const CONTEXT_HEADING = 'Request context options:';

export const STATEMENT_OPTIONS = {
  '--statement <file>': {
    help: 'signed in-toto statement to present, such as build provenance (repeatable)',
    parse: (file: string, earlier: readonly string[] = []) => [...earlier, file],
  },
  '--statement-subject <digest>': 'use only this subject of a statement, as sha256:HEX',
} as const;

const FIELD_OPTIONS = {
  '--tool <text>': fieldOption('tool', 'the program that uses the key'),
  '--artefact <text>': fieldOption('artefact', 'the object of the operation, such as a file name'),
  '--reason <text>': fieldOption('reason', 'why the key is used'),
  '--ticket <text>': fieldOption('ticket', 'a reference to a change or an incident'),
} satisfies Record<`--${ContextField} <text>`, unknown>;

/** Read the result with `contextOf(flags)`. */
export const CONTEXT_OPTIONS = { ...FIELD_OPTIONS, ...STATEMENT_OPTIONS } as const;

function fieldOption(field: ContextField, help: string) {
  const parse = (text: string): string => {
    const problem = contextProblem({ [field]: text });
    if (problem !== undefined) throw new InvalidArgumentError(`The ${problem}.`);
    return text;
  };
  return { help, parse, group: CONTEXT_HEADING };
}
