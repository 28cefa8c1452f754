/** The two ways in which evidence is refused: it cannot be used (exit 2), or it fails verification (exit 4). */

import { escapeHidden } from '../../../policy/names/display-text.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { MalformedError } from './der-values.ts';

export const FETCH_AGAIN: string =
  "fetch the evidence again, and give the files as the vendor's tool wrote them";

export function unusable(file: string, problem: string, advice: string = FETCH_AGAIN): CliError {
  return new CliError(EXIT.usage, `\`${escapeHidden(file)}\` ${problem}`, { advice });
}

export function unverified(file: string, problem: string, advice: string = FETCH_AGAIN): CliError {
  return new CliError(EXIT.unverified, `\`${escapeHidden(file)}\` does not verify: ${problem}`, { advice });
}

/** Runs a parser, and names the file if its bytes are malformed. */
export function reading<T>(file: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    if (error instanceof MalformedError) throw unusable(file, `cannot be read: ${error.message}`);
    throw error;
  }
}

export function tooMuch(what: string, limit: number): CliError {
  return new CliError(EXIT.usage, `the attestations exceed the limit of ${limit} ${what}`, {
    advice: 'give only the evidence and the roots for this key',
  });
}
