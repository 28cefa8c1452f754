/** Escapes untrusted text so that it hides no characters, has no control sequences and cannot pose as other output. */

/** Control, format, private-use, unassigned and invisible characters, and all white space except U+0020. */
export const HIDDEN: RegExp =
  /(?! )[\p{C}\p{Default_Ignorable_Code_Point}\p{Z}\p{White_Space}\u{2800}\u{1d159}]/gu;

const BEYOND_ASCII = /[^ -~]+/g;

/** Like `text.replace(HIDDEN, replace)`, but skips printable ASCII, which that expression is slow to rule out. */
export function replaceHidden(text: string, replace: (character: string) => string): string {
  if (text.search(BEYOND_ASCII) < 0) return text;
  return text.replace(BEYOND_ASCII, (run) => run.replace(HIDDEN, replace));
}

/** Replaces each `HIDDEN` character with `\u{…}`, unless it is in `except`. */
export function escapeHidden(text: string, except = ''): string {
  return replaceHidden(text, (character) =>
    except.includes(character) ? character : `\\u{${character.codePointAt(0)!.toString(16)}}`,
  );
}

/** The narrowest supported terminal width. */
const COLUMNS = 80;

/** Escapes and wraps a line, because the terminal's own wrapping could make a continuation pose as a separate line. */
export function wrapForTerminal(text: string, prefixWidth: number): readonly [string, ...string[]] {
  const room = COLUMNS - prefixWidth;
  const lines: string[] = [];
  let line = '';
  let width = 0;
  for (const character of escapeHidden(text)) {
    // Assume two columns for non-ASCII characters. Overestimating only wraps the line early.
    const columns = character < '\u{7f}' ? 1 : 2;
    if (width + columns > room) {
      lines.push(line);
      line = '';
      width = 0;
    }
    line += character;
    width += columns;
  }
  const [first, ...rest] = [...lines, line];
  return [first ?? '', ...rest];
}

const LINE = '  | ';
const CONTINUED = '  |>';

/** Formats text as a quotation. Each line starts with `|`, and each continuation of a wrapped line with `|>`. */
export function quoteLines(text: string): readonly string[] {
  return text.split('\n').flatMap((line) => {
    const [first, ...more] = wrapForTerminal(line, LINE.length);
    return [`${LINE}${first}`, ...more.map((piece) => `${CONTINUED}${piece}`)];
  });
}
