/** Lays out paragraphs, fields, tables and commands in 100 columns, without dropping any text. */

import { shellWord } from '../../common/command-hint.ts';
import { printable, table } from './output.ts';

const COLUMNS = 100;
const COMMAND_INDENT = '      ';
/** Leaves room for the indentation and ` \`. */
const COMMAND_COLUMNS = COLUMNS - COMMAND_INDENT.length - 4;
/** As command-hint.ts formats it. A quoted word may hold a backtick. */
const COMMAND = /`(lastmile (?:\\'|'[^']*'|[^`'\\])+)`/;
const FINAL_COMMAND = new RegExp(`^(.*?:) ${COMMAND.source}$`, 's');
/** Also matches the empty word between two spaces, so that joining the words restores the text. */
const WORD = new RegExp(`(?<=^| )(?:${COMMAND.source}|[^ ])*`, 'g');

/** Assumes two columns for a non-ASCII character. Overestimating only wraps a line early. */
const widthOf = (text: string): number => text.length + (text.match(/[^ -~]/g)?.length ?? 0);

/** Joins `parts` into as few lines as `fits` allows. */
function pack(parts: Iterable<string>, separator: string, fits: (line: string) => boolean): string[] {
  const lines: string[] = [];
  for (const part of parts) {
    const joined = `${lines.at(-1)}${separator}${part}`;
    if (lines.length > 0 && fits(joined)) lines[lines.length - 1] = joined;
    else lines.push(part);
  }
  return lines;
}

/** Indents continuation lines, so that they cannot pose as headings. Splits only a word that no line can hold. */
export function paragraph(prefix: string, text: string, indent: number = prefix.length): string {
  return wrapped(prefix, printable(text).split(' '), indent);
}

/** Like `paragraph`, but a command can still be pasted: it stays on one line, or else gets its own lines. */
export function prose(prefix: string, text: string, indent: number = prefix.length): string {
  const room = COLUMNS - Math.max(indent, prefix.length);
  const words = wordsOf(printable(text));
  const at = words.findIndex((word) => widthOf(word) > room && COMMAND.test(word));
  if (at < 0) return wrapped(prefix, words, indent);
  const [opening = '', command = '', ...closing] = words[at]?.split(COMMAND) ?? [];
  const before = wrapped(prefix, [...words.slice(0, at), opening].filter(Boolean), indent);
  const after = [...closing, ...words.slice(at + 1)].join(' ').replace(/^[.,;]? */, '');
  return before + commandLines(command) + (after && prose(' '.repeat(indent), after));
}

/** Splits at the spaces outside suggested commands. */
export function wordsOf(text: string): string[] {
  return text.match(WORD) ?? [];
}

function wrapped(prefix: string, words: readonly string[], indent: number): string {
  const fits = (line: string): boolean => widthOf(line) <= COLUMNS - Math.max(indent, prefix.length);
  const parts = words.flatMap((word) => (fits(word) ? word : pack(word, '', fits)));
  return `${prefix}${pack(parts, ' ', fits).join(`\n${' '.repeat(indent)}`)}\n`;
}

/** Formats aligned `name: value` lines, omitting empty values. */
export function wrappedFields(pairs: readonly (readonly [string, string | readonly string[]])[]): string {
  const shown = pairs.filter(([, value]) => value.length > 0);
  const width = Math.max(...shown.map(([name]) => name.length)) + 2;
  return shown
    .flatMap(([name, value]) =>
      [value].flat().map((line, i) => prose((i === 0 ? `${name}:` : '').padEnd(width), line)),
    )
    .join('');
}

/** Formats an indented table. The cells of a column that does not fit go below their row, after the column's name. */
export function fittedTable(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const kept: number[] = [];
  let used = 0;
  for (const [i, name] of head.entries()) {
    const width = 2 + rows.reduce((most, row) => Math.max(most, widthOf(printable(row[i]!))), name.length);
    if (used + width > COLUMNS) continue;
    kept.push(i);
    used += width;
  }
  const pick = (row: readonly string[]): string[] => kept.map((i) => row[i]!);
  const lines = table(pick(head), rows.map(pick)).split('\n');
  const below = (row: readonly string[] = []): string[] =>
    row.map((cell, i) => (kept.includes(i) || cell === '' ? '' : prose('    ', `${head[i]}: ${cell}`, 6)));
  return [undefined, ...rows].map((row, i) => `  ${lines[i]}\n${below(row).join('')}`).join('');
}

export function list(title: string, items: readonly string[]): string {
  return items.length === 0 ? '' : `${title}\n${items.map((item) => listItem(item)).join('')}`;
}

/** A command at the end of an item gets its own lines. @param wrap lays out the text before that command */
export function listItem(item: string, wrap: (prefix: string, text: string) => string = paragraph): string {
  const [, text = item, command] = FINAL_COMMAND.exec(item) ?? [];
  return wrap('  - ', text) + (command === undefined ? '' : commandLines(printable(command)));
}

/** Uses the shell's line continuation, so the lines can be pasted. Indenting the rest of a split word would end it. */
export function commandLines(command: string): string {
  const fits = (line: string): boolean => widthOf(line) <= COMMAND_COLUMNS;
  const words = (command.match(/(?:\\'|'[^']*'|[^ '])+/g) ?? []).map((word) => {
    if (fits(word)) return word;
    const value = word.replace(/\\(')|'([^']*)'/g, '$1$2');
    return pack(value, '', (part) => fits(shellWord(part)))
      .map(shellWord)
      .join('\\\n');
  });
  return `${COMMAND_INDENT}${pack(words, ' ', fits).join(` \\\n${COMMAND_INDENT}  `)}\n`;
}
