/** Lays out paragraphs, fields, tables and commands in 100 columns, without dropping any text. */

import { shellWord } from '../../common/command-hint.ts';
import { printable, table } from './output.ts';

const COLUMNS = 100;
const COMMAND_INDENT = '      ';
/** Leaves room for the indentation and ` \`. */
const COMMAND_COLUMNS = COLUMNS - COMMAND_INDENT.length - 4;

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
  const fits = (line: string): boolean => widthOf(line) <= COLUMNS - Math.max(indent, prefix.length);
  const words = printable(text)
    .split(' ')
    .flatMap((word) => (fits(word) ? word : pack(word, '', fits)));
  return `${prefix}${pack(words, ' ', fits).join(`\n${' '.repeat(indent)}`)}\n`;
}

/** Formats aligned `name: value` lines, omitting empty values. */
export function wrappedFields(pairs: readonly (readonly [string, string | readonly string[]])[]): string {
  const shown = pairs.filter(([, value]) => value.length > 0);
  const width = Math.max(...shown.map(([name]) => name.length)) + 2;
  return shown
    .flatMap(([name, value]) =>
      [value].flat().map((line, i) => paragraph((i === 0 ? `${name}:` : '').padEnd(width), line)),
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
    row.map((cell, i) =>
      kept.includes(i) || cell === '' ? '' : paragraph('    ', `${head[i]}: ${cell}`, 6),
    );
  return [undefined, ...rows].map((row, i) => `  ${lines[i]}\n${below(row).join('')}`).join('');
}

export function list(title: string, items: readonly string[]): string {
  return items.length === 0 ? '' : `${title}\n${items.map((item) => listItem(item)).join('')}`;
}

/** A command at the end of an item gets its own lines. @param shorten applies to the text before that command */
export function listItem(item: string, shorten = (text: string): string => text): string {
  const [, text = item, command] = /^(.*?:) `(lastmile .*)`$/s.exec(item) ?? [];
  return paragraph('  - ', shorten(text)) + (command === undefined ? '' : commandLines(printable(command)));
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
