/** Recognizes YAML that looks right and means something else, usually after a copy from a web page or a word processor. */

import { CURLY_QUOTE, SPECIAL_SPACE, typographicCause } from '../../broker/base/pasted.ts';

const DOTTED_THOUSANDS = /[1-9]\d{0,2}\.\d{3}(?![\d.])/;
const SUSPECT = new RegExp(`${CURLY_QUOTE.source}|${SPECIAL_SPACE.source}|[ [,:]${DOTTED_THOUSANDS.source}`);
const LEADING_DOTTED_THOUSANDS = new RegExp(`^${DOTTED_THOUSANDS.source}`);
const SPECIAL_INDENT = new RegExp(`^[ -]*(?:[\\w"'.][\\w"'.-]*:)?${SPECIAL_SPACE.source}`, 'm');
/** The number of characters on each side of an error to search for its cause. */
const NEARBY = 120;

export const NO_SEPARATORS = 'write the number without thousands separators';

const characterCause = (character: string): string | undefined => typographicCause(character, 'YAML');

/** A cheap test that lets most files skip `valueNearMiss`. */
export function mayHaveNearMiss(text: string): boolean {
  return SUSPECT.test(text);
}

/** Explains why a value is probably unintended, if it is. `written` is the file's text from the value's start. */
export function valueNearMiss(value: unknown, written: string): string | undefined {
  if (typeof value === 'number') {
    const [number] = LEADING_DOTTED_THOUSANDS.exec(written) ?? [];
    return number && `is \`${number}\`, which YAML reads as ${value}: ${NO_SEPARATORS}`;
  }
  if (typeof value !== 'string' || /^["'|>]/.test(written)) return undefined;
  const last = value.slice(-1);
  const cause =
    characterCause(value.slice(0, 1)) ?? (SPECIAL_SPACE.test(last) ? characterCause(last) : undefined);
  return cause && `has ${cause}`;
}

/** Finds the first line with a special space in its indentation or after its key. The parser would report the error at another line. */
export function specialIndent(
  text: string,
): { readonly offset: number; readonly message: string } | undefined {
  const found = SPECIAL_INDENT.exec(text);
  if (found === null) return undefined;
  const offset = found.index + found[0].length - 1;
  const place = text.charAt(offset - 1) === ':' ? 'the colon is followed by' : 'the line is indented with';
  return { offset, message: `${place} ${characterCause(text.charAt(offset))}` };
}

/** Finds a tab in the indentation at or beside a syntax error. Elsewhere, as in a block of text, tabs are valid. */
export function tabIndent(
  text: string,
  errorLines: readonly number[],
): { readonly line: number; readonly column: number } | undefined {
  const lines = text.split('\n');
  for (const line of errorLines.flatMap((at) => [at, at + 1, at - 1])) {
    const indent = /^[ -]*\t(?=\s*[^\s#])/.exec(lines[line - 1] ?? '');
    if (indent !== null) return { line, column: indent[0].length };
  }
  return undefined;
}

/** Appends the likely cause to `message`, if the line at `offset` shows one. */
export function withCause(message: string, text: string, offset: number): string {
  if (/^\d,\d{3}$/.test(text.slice(Math.max(0, offset - 2), offset + 3)))
    return `a comma ends the value here: ${NO_SEPARATORS}`;
  const before = text
    .slice(Math.max(0, offset - NEARBY), offset)
    .split('\n')
    .at(-1);
  const [after] = text.slice(offset, offset + NEARBY).split(/\n| #/);
  const line = `${before}${after}`;
  const [character] = CURLY_QUOTE.exec(line) ?? SPECIAL_SPACE.exec(line) ?? [];
  return character === undefined ? message : `${message}; the line has ${characterCause(character)}`;
}
