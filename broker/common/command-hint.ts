/**
 * Commands of `lastmile` in what people are told to do: errors, warnings, notes and descriptions name them through here.
 *
 * That makes all of them findable: test/conformance/advised-commands.test.ts holds each against the command line itself,
 * and refuses a text that names one in another way. Needs nothing, so that everybody may say what to do next.
 */

/** Between backticks: `tokens undrain ${name} --reason '…'`. What is filled in is one word each, quoted for a shell. */
export function lastmile(parts: TemplateStringsArray, ...words: readonly (string | number)[]): string {
  return `\`${lastmileLine(parts, ...words)}\``;
}

/** The same without backticks, for a line of its own. */
export function lastmileLine(parts: TemplateStringsArray, ...words: readonly (string | number)[]): string {
  return `lastmile ${parts.reduce((line, part, index) => `${line}${shellWord(String(words[index - 1]))}${part}`)}`;
}

/** A command as a subject, and not to be run as it stands: `commandName('policy explain')`. */
export function commandName(path: string): string {
  return `\`lastmile ${path}\``;
}

/** A word of a command that a person copies: as a shell takes it for one, whatever a token has put into its serial. */
export function shellWord(text: string): string {
  return /^[\w=.:/+@,-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
