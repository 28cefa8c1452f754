/** Formats tables, fields, CSV and JSON so that they are safe to show on a terminal. */

import type { Writable } from 'node:stream';
import { escapeHidden, replaceHidden } from '../../../policy/names/display-text.ts';
import { alignedLines, fittedLines } from './table-layout.ts';
import { terminalSize } from './terminal-size.ts';

/** Escapes control and invisible characters not in `except`, so untrusted text cannot inject terminal sequences. */
export const printable: (text: string, except?: string) => string = escapeHidden;

/** Fits the width of a terminal. Any other output gets one line for each row. */
export function table(head: readonly string[], rows: readonly (readonly (string | number)[])[]): string {
  const cells = rows.map((row) => row.map((cell) => printable(String(cell))));
  const size = terminalSize();
  const lines = size === undefined ? alignedLines(head, cells) : fittedLines(head, cells, size);
  return `${lines.join('\n')}\n`;
}

/** Most cells are empty, or a name that needs no escape, apostrophe or quotes. */
const PLAIN_CELL = /^(?:\w[\w.:/-]*)?$/;

/** Formats an RFC 4180 record. Prefixes an apostrophe to text that a spreadsheet would run as a formula. */
export function csvRecord(cells: readonly (string | number)[]): string {
  const quoted = cells.map((cell) => {
    if (typeof cell === 'number' || PLAIN_CELL.test(cell)) return cell;
    // In locales that separate lists with semicolons, a cell also starts after each semicolon.
    const text = printable(cell).replace(/(^|;)(?=[ "]*[=+\-@＝＋－＠])/g, "$1'");
    return /[",;]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
  });
  return `${quoted.join(',')}\r\n`;
}

/** An array is printed one item per line. Line breaks in a string are escaped, so a value cannot forge a field. */
type FieldValue = string | number | readonly string[] | undefined;

/** Formats aligned `name: value` lines, omitting empty values. */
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

/** Writes bytes as base64. Unlike `JSON.stringify`, escapes C1 controls and bidirectional overrides. */
export function json(value: unknown, indent = 2): string {
  return printableJson(`${JSON.stringify(value, replacer, indent)}\n`);
}

/** Like `json(value, 0)` for a value from `JSON.parse`, which has no bytes to convert. */
export function jsonLine(value: object): string {
  return `${printableJson(JSON.stringify(value))}\n`;
}

/** `item` is the result of the value's `toJSON`, if it has one. */
function replacer(this: Record<string, unknown>, key: string, item: unknown): unknown {
  if (isBytes(item)) return Buffer.from(item).toString('base64');
  const original = this[key];
  return isMessage(original) ? withEmptyLists(original, item) : fromBuffer(item);
}

/** A protobuf message's `toJSON` omits empty lists at every depth, and scripts iterate over them. */
function withEmptyLists(original: unknown, converted: unknown): unknown {
  if (Array.isArray(original) && Array.isArray(converted)) {
    return converted.map((item, i) => withEmptyLists(original[i], item));
  }
  if (!isMessage(original)) return converted;
  const result: Record<string, unknown> = { ...(converted as object) };
  for (const [name, field] of Object.entries(original)) {
    if (name in result) result[name] = withEmptyLists(field, result[name]);
    else if (Array.isArray(field)) result[name] = [];
  }
  return result;
}

function isMessage(value: unknown): value is object {
  return typeof value === 'object' && value !== null && '$type' in Object(Object.getPrototypeOf(value));
}

/** Uses JSON's own escapes, which YAML shares. Those of `printable` and `write` are valid in neither. */
export function printableJson(text: string): string {
  return replaceHidden(text, (hidden) => (hidden === '\n' ? hidden : hidden.split('').map(escaped).join('')));
}

function escaped(codeUnit: string): string {
  return `\\u${codeUnit.charCodeAt(0).toString(16).padStart(4, '0')}`;
}

function isBytes(item: unknown): item is Uint8Array {
  return item instanceof Uint8Array;
}

// `Buffer.toJSON` runs before the replacer, so a Buffer arrives as `{ type, data }`.
function fromBuffer(item: unknown): unknown {
  const buffer = item as { type?: unknown; data?: unknown } | null;
  if (typeof item === 'object' && buffer?.type === 'Buffer' && Array.isArray(buffer.data)) {
    return Buffer.from(buffer.data as number[]).toString('base64');
  }
  return item;
}

/** Like `printable`, but keeps tabs and line endings. Text that is already escaped is unchanged. */
export function printableLines(text: string): string {
  return text
    .split('\r\n')
    .map((part) => printable(part, '\n\t'))
    .join('\r\n');
}

/** Drops the byte-order mark and converts CR line endings first, since escaping them would change the file's meaning. */
export function printableFile(text: string): string {
  return printableLines(text.replace(/^\ufeff/, '').replace(/\r(?!\n)/g, '\n'));
}

/** Escapes strings except for line breaks. Pass bytes for exact data, and use `printable` to keep a value on one line. */
export function write(stream: Writable, content: string | Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => {
    stream.write(typeof content === 'string' ? printableLines(content) : content, (error) =>
      error ? reject(error) : resolve(),
    );
  });
}
