/** Tables, fields and JSON on standard output, safe to show on a terminal. */

import type { Writable } from 'node:stream';
import { HIDDEN, visible } from '../../../policy/names/visible.ts';

/** Names, reasons and labels come from others, and a terminal obeys what it is shown: but for those in `except`, it sees nothing of the kind. */
export const printable: (text: string, except?: string) => string = visible;

/** Columns aligned with two spaces between; the last one is not padded. */
export function table(head: readonly string[], rows: readonly (readonly (string | number)[])[]): string {
  const lines = [head, ...rows.map((row) => row.map((cell) => printable(String(cell))))];
  const widths = head.map((_, column) =>
    lines.reduce((width, line) => Math.max(width, (line[column] ?? '').length), 0),
  );
  return lines
    .map(
      (line) =>
        `${line
          .map((cell, column) => (column === line.length - 1 ? cell : cell.padEnd(widths[column]!)))
          .join('  ')
          .trimEnd()}\n`,
    )
    .join('');
}

/** One record of RFC 4180. A spreadsheet would run a text that begins like a formula: it gets an apostrophe in front. */
export function csvRecord(cells: readonly (string | number)[]): string {
  const quoted = cells.map((cell) => {
    if (typeof cell === 'number') return cell;
    // Where the list separator is a semicolon, a cell begins after each of those, too.
    const text = printable(cell).replace(/(^|;)(?=[ "]*[=+\-@＝＋－＠])/g, "$1'");
    return /[",;]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
  });
  return `${quoted.join(',')}\r\n`;
}

/** Several lines stand below each other, and none where names do: a line break within a text is not obeyed. */
type FieldValue = string | number | readonly string[] | undefined;

/** `name: value` lines; what is empty is left out. */
export function fields(pairs: readonly (readonly [string, FieldValue])[]): string {
  const shown = pairs
    .map(([name, value]) => [name, typeof value === 'object' ? value : [String(value ?? '')]] as const)
    .filter(([, lines]) => lines.some((line) => line !== ''));
  const width = Math.max(0, ...shown.map(([name]) => name.length)) + 2;
  return shown
    .map(
      ([name, lines]) =>
        `${`${name}:`.padEnd(width)}${lines.map((line) => printable(line)).join(`\n${' '.repeat(width)}`)}\n`,
    )
    .join('');
}

/** `JSON.stringify` leaves C1 controls and bidirectional overrides as they are: here they are escaped too. */
export function json(value: unknown, indent = 2): string {
  const text = `${JSON.stringify(value, (_key, item: unknown) => (isBytes(item) ? Buffer.from(item).toString('base64') : fromBuffer(item)), indent)}\n`;
  return text.replace(HIDDEN, (hidden) =>
    hidden === '\n' ? hidden : hidden.split('').map(escaped).join(''),
  );
}

function escaped(codeUnit: string): string {
  return `\\u${codeUnit.charCodeAt(0).toString(16).padStart(4, '0')}`;
}

function isBytes(item: unknown): item is Uint8Array {
  return item instanceof Uint8Array;
}

// Buffers have a toJSON of their own, which runs before a replacer sees them.
function fromBuffer(item: unknown): unknown {
  const buffer = item as { type?: unknown; data?: unknown } | null;
  if (typeof item === 'object' && buffer?.type === 'Buffer' && Array.isArray(buffer.data)) {
    return Buffer.from(buffer.data as number[]).toString('base64');
  }
  return item;
}

/** `printable` for whole lines: keeps tabs and line ends. Text that is escaped already stays as it is. */
export function printableLines(text: string): string {
  return text
    .split('\r\n')
    .map((part) => printable(part, '\n\t'))
    .join('\r\n');
}

/** `printableLines` for a user's text file. Escaping its byte-order mark or CR line ends would change what it means. */
export function printableFile(text: string): string {
  return printableLines(text.replace(/^\ufeff/, '').replace(/\r(?!\n)/g, '\n'));
}

/**
 * Resolves when the stream has taken the content. A string is always escaped, so pass data that must stay exact as bytes.
 * Use `printable` too for a value that must not start a line of its own.
 */
export function write(stream: Writable, content: string | Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    stream.write(typeof content === 'string' ? printableLines(content) : content, (error) =>
      error ? reject(error) : resolve(),
    );
  });
}
