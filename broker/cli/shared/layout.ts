/** Lays out paragraphs, fields, tables and commands in 100 columns or a narrower terminal, without dropping any text. */

import { type CommandLine, shellWord } from '../../base/command-hint.ts';
import {
  advice,
  asCommandStep,
  joinTexts,
  partsOf,
  suggest,
  type Text,
  visibleCommand,
} from '../../common/advice.ts';
import { fields, printable, table } from './output.ts';
import { fittedLines, pack, widthOf } from './table-layout.ts';
import { terminalSize } from './terminal-size.ts';

const COLUMNS = 100;
const COMMAND_INDENT = '      ';
/** Differs from the indentation of a command. */
const CELL_INDENT = 8;
/** The indentation and ` \`. */
const COMMAND_MARGIN = COMMAND_INDENT.length + 4;
/** What starts a command's own line, or the advice of an error. */
const LIKE_ADVICE = /^ *(lastmile |next:)/i;

/** A run of text without a break. It holds at most one command, such as ``(`lastmile status`),``. */
interface Word {
  opening: string;
  command?: CommandLine;
  closing: string;
}

function columns(): number {
  return Math.min(COLUMNS, terminalSize()?.columns ?? COLUMNS);
}

/** Marks a line of plain text as a quotation if it would pass for advice. A shell rejects the marked line. */
export function unlikeAdvice(line: string): string {
  return LIKE_ADVICE.test(line) ? `| ${line}` : line;
}

/**
 * Indents continuation lines, so that they cannot pose as headings. Splits only a word that no line can hold.
 * A command can still be pasted: it stays on one line, or else gets its own lines.
 */
export function paragraph(prefix: string, text: Text, indent: number = prefix.length): string {
  return laidOut(prefix, wordsOf(text), indent);
}

function laidOut(prefix: string, words: readonly Word[], indent: number): string {
  const room = columns() - Math.max(indent, prefix.length);
  const at = words.findIndex((word) => word.command !== undefined && widthOf(shown(word)) > room);
  const { opening = '', command, closing = '' } = words[at] ?? {};
  if (command === undefined) return wrapped(prefix, words.map(shown), indent);
  const before = wrapped(prefix, [...words.slice(0, at).map(shown), opening].filter(Boolean), indent);
  const rest = [{ opening: closing.replace(/^[.,;]/, ''), closing: '' }, ...words.slice(at + 1)];
  const after = rest.filter((word) => shown(word) !== '');
  return (
    before + commandLines(command) + (after.length > 0 ? laidOut(' '.repeat(indent), after, indent) : '')
  );
}

/** Splits at the spaces outside commands. Keeps the empty word between two spaces, so that joining restores the text. */
function wordsOf(text: Text): Word[] {
  let word: Word = { opening: '', closing: '' };
  const words = [word];
  const startWord = (): void => {
    word = { opening: '', closing: '' };
    words.push(word);
  };
  for (const part of partsOf(text)) {
    if (typeof part !== 'string') {
      if (word.command !== undefined) startWord();
      word.command = part.command;
      continue;
    }
    for (const [i, piece] of printable(part).split(' ').entries()) {
      if (i > 0) startWord();
      word[word.command === undefined ? 'opening' : 'closing'] += piece;
    }
  }
  return words;
}

function shown({ opening, command, closing }: Word): string {
  return command === undefined ? opening : `${opening}\`${visibleCommand(command)}\`${closing}`;
}

/** Ends a text that is longer than `length` with `mark`. Cuts between words, so no part of a name or command passes for the whole. */
export function shortened(text: Text, length: number, mark: string): Text {
  const words = wordsOf(text);
  if (words.map(shown).join(' ').length <= length) return text;
  const kept: Text[] = [];
  let used = mark.length;
  for (const word of words) {
    used += shown(word).length + 1;
    if (used > length) break;
    kept.push(
      joinTexts([word.opening, word.command === undefined ? '' : suggest(word.command), word.closing]),
    );
  }
  return joinTexts([...kept, mark], ' ');
}

/** A line loses its leading spaces, so that the text cannot choose its own indentation. */
function wrapped(prefix: string, words: readonly string[], indent: number): string {
  const fits = (line: string): boolean =>
    widthOf(unlikeAdvice(line)) <= columns() - Math.max(indent, prefix.length);
  // A narrow terminal wraps a longer word itself, and still copies it whole.
  const staysWhole = (word: string): boolean =>
    widthOf(unlikeAdvice(word)) <= COLUMNS - Math.max(indent, prefix.length);
  const parts = words.flatMap((word) => (staysWhole(word) ? word : pack(word, '', fits)));
  const [first = '', ...others] = pack(parts, ' ', fits).map((line) => line.trimStart());
  const lines = [prefix.trim() === '' ? unlikeAdvice(first) : first, ...others.map(unlikeAdvice)];
  return `${prefix}${lines.join(`\n${' '.repeat(indent)}`)}\n`;
}

/** Wraps each line of `text` that is wider than the terminal. Any other output gets it unchanged. */
export function wrappedOnTerminal(text: string): string {
  const width = terminalSize()?.columns ?? Number.POSITIVE_INFINITY;
  return text.replace(/.+\n/g, (line) =>
    widthOf(line.trimEnd()) > width ? paragraph('', line.trimEnd(), 2) : line,
  );
}

/** Formats aligned `name: value` lines, omitting empty values. */
export function wrappedFields(pairs: readonly (readonly [string, Text | readonly Text[]])[]): string {
  const filled = pairs.filter(([, value]) => String(value) !== '');
  const width = Math.max(...filled.map(([name]) => name.length)) + 2;
  return filled
    .flatMap(([name, value]) =>
      [value].flat().map((line, i) => paragraph((i === 0 ? `${name}:` : '').padEnd(width), line)),
    )
    .join('');
}

/** Like `fields`, but wraps a sentence that is wider than the terminal. A single word, such as a key, stays whole. */
export function fieldsOnTerminal(pairs: Parameters<typeof fields>[0]): string {
  const width = terminalSize()?.columns ?? Number.POSITIVE_INFINITY;
  const text = fields(pairs);
  const indent = /^[^:]*: +/.exec(text)?.[0].length ?? 0;
  return text.replace(/.+\n/g, (line) => {
    const value = line.slice(indent).trimEnd();
    if (widthOf(line.trimEnd()) <= width || !value.includes(' ')) return line;
    return paragraph(line.slice(0, indent), value);
  });
}

/** Formats an indented table. The cells of a column that does not fit go below their row, after the column's name. */
export function fittedTable(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const size = terminalSize();
  if (size === undefined) return tableOfFixedWidth(head, rows);
  const cells = rows.map((row) => row.map((cell) => printable(cell)));
  // Leaves room for the indentation and the mark of `unlikeAdvice`.
  const lines = fittedLines(head, cells, { ...size, columns: size.columns - 4 });
  return lines.map((line) => `  ${unlikeAdvice(line)}\n`).join('');
}

/** A pipe or a file gets one field on each line below a row. */
function tableOfFixedWidth(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const kept: number[] = [];
  let used = 0;
  for (const [i, name] of head.entries()) {
    const width = 2 + rows.reduce((most, row) => Math.max(most, widthOf(printable(row[i]!))), name.length);
    if (used + width > COLUMNS) continue;
    kept.push(i);
    used += width;
  }
  const pick = (row: readonly string[]): string[] => kept.map((i) => row[i]!);
  const lines = table(pick(head), rows.map(pick)).split('\n').map(unlikeAdvice);
  const below = (row: readonly string[] = []): string[] =>
    row.map((cell, i) =>
      kept.includes(i) || cell === '' ? '' : paragraph('    ', `${head[i]}: ${cell}`, CELL_INDENT),
    );
  return [undefined, ...rows].map((row, i) => `  ${lines[i]}\n${below(row).join('')}`).join('');
}

export function list(title: string, items: readonly Text[]): string {
  return items.length === 0 ? '' : `${title}\n${items.map((item) => listItem(item)).join('')}`;
}

/** The command of a `commandStep` gets its own lines. @param shorten applies to the text before that command */
export function listItem(item: Text, shorten: (text: Text) => Text = (text) => text): string {
  const step = asCommandStep(item);
  if (step === undefined) return paragraph('  - ', shorten(item));
  return paragraph('  - ', shorten(advice`${step.purpose}:`)) + commandLines(step.command);
}

/** Uses the shell's line continuation, so the lines can be pasted. Indenting the rest of a split word would end it. */
export function commandLines(command: CommandLine): string {
  const fits = (line: string): boolean => widthOf(line) <= columns() - COMMAND_MARGIN;
  const quoted = (value: string): string => visibleCommand(shellWord(value));
  const words = (command.match(/(?:\\'|'[^']*'|[^ '])+/g) ?? []).map((word) => {
    if (fits(visibleCommand(word))) return visibleCommand(word);
    const value = word.replace(/\\(')|'([^']*)'/g, '$1$2');
    return pack(value, '', (part) => fits(quoted(part)))
      .map(quoted)
      .join('\\\n');
  });
  return `${COMMAND_INDENT}${pack(words, ' ', fits).join(` \\\n${COMMAND_INDENT}  `)}\n`;
}
