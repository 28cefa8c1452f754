/** Defines the error that belongs to one parameter of an address, and so to one field of a form. */

import { CliError, EXIT } from '../../common/errors/cli-error.ts';

export class InputError extends CliError {
  readonly parameter: string;
  /** Tells the wrong value of a repeated parameter from the others. */
  readonly value: string;

  constructor(parameter: string, value: string, message: string, advice?: string) {
    super(EXIT.usage, message, advice === undefined ? {} : { advice });
    this.parameter = parameter;
    this.value = value;
  }
}

/** Runs a parser that the CLI shares, and assigns its complaint to the parameter. */
export function parsedAs<T>(parameter: string, value: string, parse: (value: string) => T): T {
  try {
    return parse(value);
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    throw new InputError(parameter, value, error.message, error.advice);
  }
}
