/**
 * Formats the `lastmile` commands that messages suggest. test/conformance/advised-commands.test.ts checks them against
 * the CLI, and rejects commands written any other way. The file has no imports, so any module can use it.
 */

export type CommandLine = `lastmile ${string}`;

type Value = string | number | readonly string[];

/** Options by name, without the dashes. `true` is a switch, an array repeats the option, and `false` omits it. */
export type CommandOptions = Readonly<Record<string, Value | boolean | undefined>>;

const WORD = /(?:'[^']*'|\\.|[^ '\\])+/g;
const OPTION = /^--[a-z][a-z0-9-]*$/;
/** Any other option in a template must be followed by its value or by another option. */
const SWITCHES_BEFORE_ARGUMENTS = ['--online'];

/** Formats a command in backticks. Each value becomes one shell-quoted word. An array repeats any option before it. */
export function lastmile(parts: TemplateStringsArray, ...words: readonly Value[]): string {
  return `\`${lastmileLine(parts, ...words)}\``;
}

/**
 * Like `lastmile`, without the backticks, for a command on its own line. A value is never read as an option: if an
 * argument starts with a dash, it and the later arguments go last, behind `--`. So extend the result only with `withOptions`.
 */
export function lastmileLine(parts: TemplateStringsArray, ...values: readonly Value[]): CommandLine {
  const template = parts.reduce((text, part, index) => `${text}\0${index - 1}\0${part}`).match(WORD) ?? [];
  const line: string[] = [];
  const last: string[] = [];
  for (const [index, word] of template.entries()) {
    const previous = template[index - 1] ?? '';
    const words = fill(word, values);
    if (OPTION.test(word)) {
      line.push(word);
    } else if (OPTION.test(previous) && !SWITCHES_BEFORE_ARGUMENTS.includes(previous)) {
      line.splice(-1, 1, ...words.map((value) => optionWith(previous, value)));
    } else if (last.length > 0 || words.some(startsWithDash)) {
      last.push(...words);
    } else {
      line.push(...words);
    }
  }
  if (last.length > 0) line.push('--', ...last);
  return `lastmile ${line.join(' ')}`;
}

/** Returns the quoted words for one word of a template, in which NUL characters enclose the index of each value. */
function fill(word: string, values: readonly Value[]): string[] {
  const pieces = word.split('\0');
  const first = values[Number(pieces[1])];
  if (Array.isArray(first) && word === `\0${pieces[1]}\0`) return first.map(shellWord);
  return [
    pieces.map((piece, at) => (at % 2 === 0 ? piece : shellWord(String(values[Number(piece)])))).join(''),
  ];
}

function startsWithDash(quoted: string): boolean {
  return /^'*-/.test(quoted);
}

/** The CLI would take a separate `-V` or `--` for its own, even after an option that needs a value. */
function optionWith(option: string, quoted: string): string {
  return startsWithDash(quoted) ? `${option}=${quoted}` : `${option} ${quoted}`;
}

/** Adds options to a command. They go before any `--`, and before the reason, which is easiest to fill in at the end. */
export function withOptions(line: CommandLine, options: CommandOptions): CommandLine {
  const added = Object.entries(options).flatMap(([name, value]) => {
    if (value === undefined || value === false) return [];
    if (value === true) return [`--${name}`];
    return [value].flat().map((one) => optionWith(`--${name}`, shellWord(String(one))));
  });
  const words: string[] = line.slice('lastmile '.length).match(WORD) ?? [];
  const end = words.findIndex((word) => word === '--' || word === '--reason');
  return `lastmile ${words.toSpliced(end < 0 ? words.length : end, 0, ...added).join(' ')}`;
}

/** Formats the name of a command that the text only mentions: `commandName('policy explain')`. */
export function commandName(path: string): string {
  return `\`lastmile ${path}\``;
}

/** Quotes `text` as one shell word. Users paste these commands, and values such as a token's serial are untrusted. */
export function shellWord(text: string): string {
  return /^[\w=.:/+@,-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Quotes a path as an argument of another program, which must not take it for an option. */
export function shellPath(path: string): string {
  return shellWord(path.startsWith('-') ? `./${path}` : path);
}
