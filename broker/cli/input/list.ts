/** Reads lists of values in the forms that people type and tools export: lines, CSV, JSON and JSON Lines. */

import { CsvError, parse as parseCsv } from 'csv-parse/sync';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { jsonDocuments } from '../../evidence/shared/json-documents.ts';
import type { FlagsOf } from '../shared/options.ts';

export type ListFlags = FlagsOf<typeof LIST_OPTIONS>;

interface ListItem {
  readonly value: string;
  /** Position for messages, such as `runs.csv:3`. */
  readonly where: string;
  /** The file name that the list gives beside the value. */
  readonly label?: string | undefined;
}

export interface ListKind {
  /** Matches the columns and JSON members that are used without `--column`, as `columnKey` spells them. */
  readonly isColumn: (key: string) => boolean;
  /** Recognises a line that must not be split, such as a line of `sha256sum`. */
  readonly wholeLine?: (line: string) => Omit<ListItem, 'where'> | undefined;
  /** Recognises an unquoted value that may share a line with others. Default: a word that contains a digit. */
  readonly isValue?: (text: string) => boolean;
}

export const LIST_OPTIONS = {
  '--column <name|n>': 'the CSV column or JSON member that holds the values of a list',
  '--list-format <name>': {
    help: 'how to read an ambiguous list: one value per line, or one per separated field',
    choices: ['lines', 'values'],
    conflicts: ['column'],
  },
} as const;

/** Makes `run_id`, `runId` and `Run ID` compare equal. */
export function columnKey(name: string): string {
  return name.toLowerCase().replaceAll(/[\s_-]/g, '');
}

/** Expects the output of `decodeText`. @throws CliError with exit code 2 for a malformed or ambiguous list */
export function parseList(text: string, file: string, kind: ListKind, flags?: ListFlags): ListItem[] {
  const list = new ListParser(file, kind, flags);
  if (/^\s*```/.test(text)) throw new CliError(EXIT.usage, `${file} has a Markdown code fence: remove it`);
  if (flags?.listFormat === 'lines') return list.lines(text);
  const uncommented = text.replaceAll(/^[ \t]*(?:#|\/\/).*/gm, '').trim();
  return /^[[{]/.test(uncommented) ? list.json(uncommented) : list.delimited(text);
}

interface Row {
  readonly where: string;
  readonly cells: readonly string[];
  readonly isQuoted?: boolean;
  readonly label?: string | undefined;
}

interface CsvRecord {
  readonly record: readonly string[];
  readonly raw: string;
}

const WORD_OPTIONS = { delimiter: [' ', '\t'], relax_quotes: true };
const CSV_OPTIONS = {
  raw: true,
  trim: true,
  relax_quotes: true,
  relax_column_count: true,
  record_delimiter: '\n',
};
/** A quoted value as CSV, Excel (`="0012"`), `jq`, YAML or a word processor writes it. */
const QUOTED =
  /(?<=^|[,;\s])=?(?:"((?:[^"\\]|""|\\"(?![,;\s]|$)|\\){0,65536})"|'([^'\n]{0,1024})'|“([^”\n]{0,1024})”)(?=[,;\s]|$)/g;
/** Quoted words that only start a field, as in a title that a tool exports without escaping it. */
const QUOTED_WORDS = /(?<=^|[,;\t])"([^",;\t\n]+)"(?= +[^\s",;])/gm;
/** A line of comment, the `sep=` line from which Excel reads its delimiter, and the dash of a YAML list. */
const LINE_MARKUP = /^[ \t]*(?:#|\/\/).*|^sep=.$|^ *- /;
/** A `#` before a digit, as in `Fix #12`, starts no comment. In a table, one must follow the last field. */
const COMMENT = { line: /[ \t]#(?!\d).*/, table: /[ \t]#[ \t][^,;\t\n]*$/ };
const DELIMITERS = ['\t', ';', ','];
const LABEL = /^(?:name|file|filename|path)$/;
const isWordWithDigit = (text: string): boolean => /\d/.test(text) && !/\s/.test(text);
const withEmptyQuotes = (csv: string): string => csv.replaceAll(/(?<=^|[,;\s])"[^"]*(?:""[^"]*)*"/g, '""');

/** Drops the comments and writes every quoted value as CSV does. Each value stays on its line. */
function asCsv(text: string, comment: RegExp): string {
  const pattern = new RegExp(
    `${LINE_MARKUP.source}|${QUOTED.source}(?: +#(?!\\d).*)?|${comment.source}`,
    'gm',
  );
  return text.replaceAll(pattern, (_all, double?: string, single?: string, curly?: string) => {
    const value = double?.replaceAll(/""|\\["\\]/g, (pair) => pair.slice(1)) ?? single ?? curly;
    return value === undefined ? '' : `"${value.replaceAll('"', '""')}"`;
  });
}

/** The delimiter that most lines at the start of the text contain outside quotes and comments, or else a space. */
function delimiterOf(text: string): string {
  const lines = withEmptyQuotes(asCsv(text.slice(0, 65_536), COMMENT.line)).split('\n');
  const counts = DELIMITERS.map((one) => lines.filter((line) => line.trim().includes(one)).length);
  const most = Math.max(...counts);
  return most === 0 ? ' ' : (DELIMITERS[counts.indexOf(most)] ?? ' ');
}

class ListParser {
  readonly #file: string;
  readonly #kind: ListKind;
  readonly #flags: ListFlags | undefined;

  constructor(file: string, kind: ListKind, flags: ListFlags | undefined) {
    this.#file = file;
    this.#kind = kind;
    this.#flags = flags;
  }

  lines(text: string): ListItem[] {
    return text.split('\n').flatMap((whole, i) => {
      const value = whole.trim();
      if (value === '' || value.startsWith('#')) return [];
      return [{ value, ...this.#kind.wholeLine?.(value), where: `${this.#file}:${i + 1}` }];
    });
  }

  json(text: string): ListItem[] {
    const documents = jsonDocuments(text, this.#file);
    const items = documents.flatMap((document) => {
      if (Array.isArray(document)) return document;
      const members = Object.entries(document);
      if (members.some(([name]) => this.#isColumn(name))) return [document];
      // Unwrap a page of an API response, such as {"total_count": 2, "workflow_runs": […]}.
      const arrays = members.filter(([name, value]) => Array.isArray(value) && name !== 'errors');
      if (arrays.length === 1 && members.every(([name]) => columnKey(name) !== 'id')) return arrays[0]![1];
      if (members.some(([name]) => /^(?:message|errors?|detail)$/.test(name)))
        throw this.#usageError(`${this.#file} is JSON but not an array: it looks like an error response`);
      return [document];
    });
    let soleName: string | undefined;
    return items.flatMap((item: unknown, index) => {
      const where = `${this.#file}, item ${index + 1}`;
      if (typeof item === 'string') return [{ value: item, where }];
      if (typeof item !== 'object' || item === null)
        throw this.#usageError(`${where} is neither a string, a number nor an object`);
      const [names, values] = [Object.keys(item), Object.values(item)];
      let at = this.#columnIn(names, where);
      if (at < 0 && names.length === 1 && this.#flags?.column === undefined) {
        soleName ??= names[0];
        at = names.indexOf(soleName!);
      }
      if (at < 0) throw this.#noColumn(where, names);
      const label: unknown = values[names.findIndex((name) => LABEL.test(columnKey(name)))];
      return [values[at]].flat().map((value: unknown) => {
        if (typeof value !== 'string')
          throw this.#usageError(`${where}: \`${names[at]}\` is neither a string nor a number`);
        return { value, where, label: typeof label === 'string' ? label : undefined };
      });
    });
  }

  delimited(text: string): ListItem[] {
    const rows = this.#rows(text);
    const header = rows.findIndex(({ cells, where }) => this.#columnIn(cells, where) >= 0);
    const { column, listFormat } = this.#flags ?? {};
    const filled = ({ cells }: Row) => cells.filter((cell) => cell !== '');
    const wide = rows.find((row) => filled(row).length > 1);
    let items: ListItem[];
    if (header >= 0 && listFormat === undefined && wide !== undefined) {
      // Rows above the header are titles.
      const { cells: names, where } = rows[header]!;
      const label = names.findIndex((name) => LABEL.test(columnKey(name)));
      const at = this.#columnIn(names, where);
      const records = rows.slice(header + 1);
      if (at > 0) this.#refuseShiftedFields(records, names.length);
      items = this.#column(records, at, label);
    } else if (column !== undefined && wide !== undefined) {
      if (!/^[1-9]\d*$/.test(column)) throw this.#noColumn(wide.where, wide.cells);
      items = this.#column(rows, Number(column) - 1, -1);
    } else {
      if (wide !== undefined && listFormat === undefined && !(rows.length === 1 && this.#isSeries(wide)))
        throw this.#usageError(
          `${wide.where} has several fields (${preview(wide.cells)}), so the list is ambiguous`,
          'choose one with --column NAME or --column NUMBER; or give --list-format values to use every field, or --list-format lines to use whole lines',
        );
      items = rows.flatMap((row) =>
        filled(row).map((value) => ({ value, where: row.where, label: row.label })),
      );
    }
    const rounded = items.find(({ value }) => /^\d(?:[.,]\d+)?E\+\d+$/i.test(value));
    if (rounded !== undefined)
      throw this.#usageError(
        `${rounded.where}: a spreadsheet has rounded a number to ${rounded.value}: export the column as text`,
      );
    // The header of a single column, or a header that is repeated on each page.
    return items.filter(({ value }) => !this.#isColumn(value));
  }

  #rows(text: string): Row[] {
    const lines = text.split('\n');
    const isCommentOrEmpty = (line: string): boolean => line.replace(LINE_MARKUP, '').trim() === '';
    const wholeRows = lines.map((line, i) => this.#wholeRow(line, i + 1));
    // A file name in the output of `sha256sum` can look like broken CSV.
    if (lines.every((line, i) => wholeRows[i] !== undefined || isCommentOrEmpty(line))) {
      return wholeRows.filter((row) => row !== undefined);
    }
    const delimiter = delimiterOf(text);
    const csv =
      delimiter === ' '
        ? asCsv(text, COMMENT.line)
        : asCsv(text, COMMENT.table).replaceAll(QUOTED_WORDS, '$1');
    const rows: Row[] = [];
    let line = 1;
    const onRecord = (parsed: unknown): undefined => {
      // The library's types ignore that `raw` wraps each record.
      const { record, raw } = parsed as CsvRecord;
      const row = wholeRows[line - 1] ?? this.#row({ record, raw }, delimiter, `${this.#file}:${line}`);
      if (row.cells.some((cell) => cell !== '')) rows.push(row);
      line += raw.split('\n').length - 1;
    };
    try {
      parseCsv(csv, { ...CSV_OPTIONS, delimiter, on_record: onRecord });
    } catch (error) {
      throw error instanceof CsvError ? this.#unbalanced(`${this.#file}:${line}`) : error;
    }
    return rows;
  }

  #wholeRow(text: string, line: number): Row | undefined {
    if (this.#flags?.column !== undefined) return undefined;
    const whole = this.#kind.wholeLine?.(text.replace(/^ *- /, '').trim());
    return whole && { where: `${this.#file}:${line}`, cells: [whole.value], label: whole.label };
  }

  #row({ record, raw }: CsvRecord, delimiter: string, where: string): Row {
    const bare = withEmptyQuotes(raw).trim();
    // `relax_quotes` has kept the text of a field that does not end with its quotation mark.
    if (bare.split(delimiter).some((field) => /^\s*(?:“|"(?!"\s*$))/.test(field))) {
      throw this.#unbalanced(where);
    }
    const isQuoted = /^[",;\s]*$/.test(bare);
    const cells = record.map((cell) => cell.trim());
    // A distinguished name, such as `CN=a,O=b`, is one value.
    const isName = delimiter === ',' && /^[A-Za-z]{1,2}=[^=,]/.test(bare);
    const isSplit = delimiter !== ' ' && !isName && cells.length > 1;
    if (isSplit) return { where, cells, isQuoted };
    const words = bare.split(/\s+/);
    const isSpaced =
      this.#flags?.listFormat === 'values' ||
      /^\d{4,}(?:\s|$)/.test(bare) ||
      words.every((word) => word === '""' || this.#isValue(word));
    if (!isSpaced) return { where, cells: [raw.trim()] };
    const [spaced = []] = bare.includes('"') ? parseCsv(raw.trim(), WORD_OPTIONS) : [words];
    return { where, cells: spaced.map((word) => word.trim()).filter((word) => word !== ''), isQuoted };
  }

  #unbalanced(where: string): CliError {
    return this.#usageError(`${where} has an unbalanced quotation mark`);
  }

  #isValue(text: string): boolean {
    return (this.#kind.isValue ?? isWordWithDigit)(text);
  }

  /** Whether the only row lists values. `1,234,567` may be one number. */
  #isSeries({ cells, isQuoted }: Row): boolean {
    if (isQuoted === true) return true;
    return (
      cells.every((cell) => cell === '' || this.#isValue(cell)) && !/^\d{1,3}(?:,\d{3})+$/.test(cells.join())
    );
  }

  /** An unquoted delimiter in an earlier field would put other text in the wanted column. */
  #refuseShiftedFields(rows: readonly Row[], width: number): void {
    const long = rows.find(({ cells }) => cells.slice(width).some((cell) => cell !== ''));
    if (long === undefined) return;
    throw this.#usageError(
      `${long.where} has more fields than the header: quote each field that has a delimiter`,
    );
  }

  #column(rows: readonly Row[], at: number, labelAt: number): ListItem[] {
    return rows.map(({ cells, where }) => {
      const value = cells[at];
      if (!value) throw this.#usageError(`${where} has no value in column ${at + 1}`);
      return { value, where, label: cells[labelAt] };
    });
  }

  #isColumn(name: string): boolean {
    const column = this.#flags?.column;
    if (column === undefined) return this.#kind.isColumn(columnKey(name));
    return !/^\d+$/.test(column) && columnKey(name) === columnKey(column);
  }

  /** @returns -1 if none of the names is the wanted column */
  #columnIn(names: readonly string[], where: string): number {
    const matching = names.filter((name) => this.#isColumn(name));
    if (matching.length > 1) throw this.#noColumn(where, matching);
    return matching.length === 0 ? -1 : names.indexOf(matching[0]!);
  }

  #noColumn(where: string, names: readonly string[]): CliError {
    const column = this.#flags?.column;
    const cause =
      column === undefined ? 'it is ambiguous which holds the values' : `no single one is \`${column}\``;
    return this.#usageError(
      `${where} has the fields ${preview(names)}, and ${cause}`,
      'choose one with --column NAME',
    );
  }

  #usageError(message: string, options?: string): CliError {
    if (options === undefined) return new CliError(EXIT.usage, message);
    return new CliError(EXIT.usage, message, {
      advice: this.#flags === undefined ? 'save the list with one value per line' : options,
    });
  }
}

function preview(fields: readonly string[]): string {
  const shown = fields.slice(0, 8).map((field) => `\`${field.slice(0, 40)}\``);
  return [...shown, ...(fields.length > shown.length ? ['…'] : [])].join(', ');
}
