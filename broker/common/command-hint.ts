/**
 * Formats the `lastmile` commands that messages suggest. test/conformance/advised-commands.test.ts checks them against
 * the CLI, and rejects commands written any other way. The file has no imports, so any module can use it.
 */

/** Formats a command in backticks. Each interpolated value becomes one shell-quoted word. */
export function lastmile(parts: TemplateStringsArray, ...words: readonly (string | number)[]): string {
  return `\`${lastmileLine(parts, ...words)}\``;
}

/** Like `lastmile`, without the backticks, for a command on its own line. */
export function lastmileLine(parts: TemplateStringsArray, ...words: readonly (string | number)[]): string {
  return `lastmile ${parts.reduce((line, part, index) => `${line}${shellWord(String(words[index - 1]))}${part}`)}`;
}

/** Formats the name of a command that the text only mentions: `commandName('policy explain')`. */
export function commandName(path: string): string {
  return `\`lastmile ${path}\``;
}

/** Quotes `text` as one shell word. Users paste these commands, and values such as a token's serial are untrusted. */
export function shellWord(text: string): string {
  return /^[\w=.:/+@,-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
