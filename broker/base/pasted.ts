/** Names what breaks JSON or YAML after a copy from a web page, a word processor or source code. No message quotes the text. */

export const CURLY_QUOTE: RegExp = /[\u2018-\u201f]/;
export const SPECIAL_SPACE: RegExp = /[\u00a0\u2000-\u200b\u202f\u3000]/;

/** A whole string, a number or a literal; or else the first thing that JSON lacks, as group 1. */
const JSON_TOKEN =
  /"[^"\\\n]*(?:\\.[^"\\\n]*)*"(?![\w"])|\d[\d.eE+-]*|\b(?:true|false|null)\b|(,(?=\s*[}\]])|\/[/*]|\.\.\.|[^-\t\n\r ,:[\]{}])/gu;

const JSON_MISTAKES: readonly (readonly [RegExp, string])[] = [
  [/^,/, 'a comma before a closing bracket: remove it'],
  [/^(?:\/[/*]|#)/, 'a comment, which JSON does not have: remove it'],
  [/^'/, 'a single quote, which is not a quotation mark in JSON: use double quotes'],
  [/^`/, 'a backtick, as of a Markdown code fence: remove it'],
  [/^(?:\.\.\.|…)/, 'an ellipsis: a part is missing'],
  [/^"/, 'a string that does not end on its line, or has an unescaped quotation mark'],
  [/^\ufeff/, 'a byte-order mark: save it as UTF-8 without one'],
  [/^\0/, 'a NUL character, as in UTF-16 or UTF-32: save it as UTF-8'],
  [/^[\\&]/, 'a backslash or an ampersand outside a string: the text may be escaped for another language'],
  [/^\p{L}/u, 'a word without double quotes, other than true, false and null'],
];

function codeOf(character: string): string {
  return `U+${character.codePointAt(0)?.toString(16).toUpperCase().padStart(4, '0')}`;
}

/** Describes a curly quote or a special space, and returns undefined for any other character. */
export function typographicCause(character: string, format: 'JSON' | 'YAML'): string | undefined {
  if (CURLY_QUOTE.test(character)) {
    return `a curly quote (${codeOf(character)}), which is not a quotation mark in ${format}: use straight quotes`;
  }
  if (!SPECIAL_SPACE.test(character)) return undefined;
  return `a non-breaking or other special space (${codeOf(character)}), which is not white space in ${format}: use ordinary spaces`;
}

/** Returns the first usual mistake in text that a parser has refused, such as `line 2 has a comment, …`. */
export function jsonMistake(text: string): string | undefined {
  const found = text.matchAll(JSON_TOKEN).find(([, mistake]) => mistake !== undefined);
  if (found === undefined) return undefined;
  const [token] = found;
  const cause = token === '"' ? brokenString(text, found.index) : causeOf(token);
  if (cause === undefined) return undefined;
  // A single line may be a record of a file, which has another number.
  if (!text.trimEnd().includes('\n')) return `it has ${cause}`;
  return `line ${text.slice(0, found.index).split('\n').length} has ${cause}`;
}

/** An editor may have curled only the closing quote. */
function brokenString(text: string, start: number): string | undefined {
  const [line = ''] = text.slice(start).split('\n', 1);
  return causeOf(CURLY_QUOTE.exec(line)?.[0] ?? '"');
}

function causeOf(token: string): string | undefined {
  const cause = typographicCause(token, 'JSON') ?? JSON_MISTAKES.find(([form]) => form.test(token))?.[1];
  if (cause !== undefined || token < '\x7f') return cause;
  return `the character ${codeOf(token)} outside a string: retype it`;
}

/** Appends the cause to a message that says that `text` is not JSON, if there is a usual one. */
export function withJsonMistake(message: string, text: string): string {
  const mistake = jsonMistake(text);
  return mistake === undefined ? message : `${message}: ${mistake}`;
}

/** Appends the first curly quote or special space of `text` to a message that refuses it. */
export function withYamlMistake(message: string, text: string): string {
  const [character = ''] = CURLY_QUOTE.exec(text) ?? SPECIAL_SPACE.exec(text) ?? [];
  const cause = typographicCause(character, 'YAML');
  return cause === undefined ? message : `${message}; it has ${cause}`;
}
