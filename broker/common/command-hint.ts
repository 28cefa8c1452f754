/**
 * Formats the `lastmile` commands that messages suggest. test/conformance/advised-commands.test.ts checks them against
 * the CLI, and rejects commands written any other way. The file has no imports, so any module can use it.
 */

export type CommandLine = `lastmile ${string}`;

type Value = string | number | readonly string[];

/** Formats a command in backticks. Each value becomes one shell-quoted word. An array repeats any option before it. */
export function lastmile(parts: TemplateStringsArray, ...words: readonly Value[]): string {
  return `\`${lastmileLine(parts, ...words)}\``;
}

/** Like `lastmile`, without the backticks, for a command on its own line. */
export function lastmileLine(parts: TemplateStringsArray, ...words: readonly Value[]): CommandLine {
  return `lastmile ${parts.reduce((line, part, index) => `${line}${wordsAfter(line, words[index - 1])}${part}`)}`;
}

function wordsAfter(line: string, value: Value | undefined): string {
  if (!Array.isArray(value)) return shellWord(String(value));
  const option = line.trimEnd().split(' ').at(-1);
  return value.map(shellWord).join(option?.startsWith('-') ? ` ${option} ` : ' ');
}

/** Formats the name of a command that the text only mentions: `commandName('policy explain')`. */
export function commandName(path: string): string {
  return `\`lastmile ${path}\``;
}

/** Quotes `text` as one shell word. Users paste these commands, and values such as a token's serial are untrusted. */
export function shellWord(text: string): string {
  return /^[\w=.:/+@,-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
