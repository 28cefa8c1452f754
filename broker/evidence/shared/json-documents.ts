/** Parses a text that holds one JSON document or several. */

import { jsonMistake } from '../../base/pasted.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

/** Splits JSON Lines, the output of `jq` and concatenated pages into their top-level objects and arrays. @throws CliError */
export function jsonDocuments(text: string, file: string): object[] {
  const documents: object[] = [];
  let [depth, start] = [0, 0];
  // Numbers stay text: an id above 2^53 would be rounded to another id.
  const parse = (part: string): object =>
    JSON.parse(part, (_name, value, parsed?: { source?: string }) =>
      typeof value === 'number' ? parsed?.source : value,
    );
  try {
    for (const { 0: token, index } of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]/g)) {
      if (token === '[' || token === '{') depth++;
      else if (token.length === 1 && depth-- === 1) {
        documents.push(parse(text.slice(start, index + 1)));
        start = index + 1;
      }
    }
    if (start < text.length) throw new SyntaxError('it is cut off, or other text follows it');
  } catch (error) {
    throw new CliError(EXIT.usage, `${file} is not JSON: ${jsonMistake(text) ?? (error as Error).message}`, {
      cause: error,
    });
  }
  return documents;
}
