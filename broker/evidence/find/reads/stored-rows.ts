/** Recognises a text file of ciphertexts: the records of `re-encrypt --records`, or values in hex or base64. */

import { decodeLossily, decodeStream, InputFileError } from '../../../base/decode.ts';
import { CliError } from '../../../common/errors/cli-error.ts';
import {
  decodeColumn,
  INPUT_ENCODINGS,
  type InputEncoding,
} from '../../../common/records/record-encodings.ts';
import { ESCAPED_TWICE, type Row, rowsIn } from '../../../common/records/record-lines.ts';
import { inputName } from '../../../common/text/input-name.ts';
import { splitLines } from '../../../common/text/read-lines.ts';
import { sha256Text } from '../../../keys/algorithms.ts';
import { MIB } from '../signed-files/reader.ts';
import { type StoredRow, type StoredRows, type StoredValue, storedValueOf } from './stored-value.ts';

const MAX_LINE_LENGTH = 64 * MIB;
/** A file that starts with this many invalid records is something else, such as a log, and may have any size. */
const TRIED_RECORDS = 1000;
/** Encoders wrap their lines before this length. */
const MAX_WRAPPED_LENGTH = 80;
/** Enough for any direct ciphertext, or an envelope's header. */
const KEPT_LENGTH = MIB / 2;
/** `lastmile-envelope-v`, and `LMc1` or `LMc2` with a zero byte, in base64 and in hex. */
const MAGIC = /bGFzdG1pbGUtZW52ZWxvcGUt|TE1jM[Qg]A|6[cC]6173746[dD]696[cC]652[dD]656[eE]|4[cC]4[dD]633[12]00/;
const VALUE = new RegExp(`^"?(?:vault:v\\d+:|base64:type\\d+:|\\\\x|0[xX]|[xX]')?(?:${MAGIC.source})`);
const HAS_VALUE = new RegExp(`(?:^|[^\\w+/-]|\\b0?[xX])(?:${MAGIC.source})`);
const RECORD = /^[[ \t]*\{.*"ciphertext"\s*:/m;
const UNREADABLE: StoredValue = { digests: [] };
const NOT_A_VALUE = 'it is not a ciphertext in hex or base64';
const FORMS = 'give one value on each line, or JSON lines with `id` and `ciphertext`';

/**
 * Returns no member for any other file.
 * @param next returns the file's next chunk, from its start, or undefined at the end
 */
export async function storedRowsIn(
  file: string,
  start: Buffer,
  next: () => Promise<Buffer | undefined>,
): Promise<StoredRows> {
  const name = inputName(file);
  const text = textOf(start);
  const isRecords = RECORD.test(text);
  if (!isRecords && !VALUE.test(text.trimStart())) {
    return HAS_VALUE.test(text) ? { doubt: `${name} has ciphertexts among other text: ${FORMS}` } : {};
  }
  const lines = splitLines(decodeStream(chunksOf(next), name), name, MAX_LINE_LENGTH);
  try {
    const read = isRecords ? await recordsIn(lines, name) : { rows: await valuesIn(lines, name) };
    if (read.rows.some(isReadable)) return read;
    const [first] = read.rows;
    const why = first === undefined ? `each in ${name} is NULL` : `${first.name}: ${first.problem}`;
    return { doubt: `no ciphertext could be read: ${why}` };
  } catch (error) {
    if (error instanceof InputFileError) return { doubt: error.message };
    throw error;
  }
}

/** Returns '' for binary content. */
function textOf(start: Buffer): string {
  try {
    return decodeLossily(start, 'it');
  } catch (error) {
    if (error instanceof InputFileError) return '';
    throw error;
  }
}

async function* chunksOf(next: () => Promise<Buffer | undefined>): AsyncGenerator<Buffer> {
  for (let chunk = await next(); chunk !== undefined; chunk = await next()) yield chunk;
}

async function recordsIn(
  lines: AsyncIterable<string>,
  file: string,
): Promise<{ rows: StoredRow[]; nulls: number }> {
  const rows: StoredRow[] = [];
  let nulls = 0;
  for await (const { where, row, error } of rowsIn(lines, 'utf8')) {
    if (row === undefined) {
      rows.push({ name: `${file}, ${where}`, stored: UNREADABLE, problem: problemOf(error) });
    } else if (row.ciphertext === null) {
      nulls++;
    } else {
      rows.push(await ofRecord(row, row.ciphertext, file));
    }
    if (rows.length === TRIED_RECORDS && !rows.some(isReadable)) break;
  }
  return { rows, nulls };
}

function isReadable({ problem }: StoredRow): boolean {
  return problem === undefined;
}

function problemOf(error: unknown): string {
  if (error instanceof CliError) return error.message;
  throw error;
}

async function ofRecord(row: Row, ciphertext: string, file: string): Promise<StoredRow> {
  const id = String(row.id);
  const name = `${file}, id ${id}`;
  const stored = (await ofText(ciphertext)) ?? ofRawColumns([row.iv ?? '', ciphertext, row.tag ?? '']);
  if (stored.digests.length > 0) return { name, id, stored };
  const hint = ciphertext.includes('\\') ? `; ${ESCAPED_TWICE}` : '';
  return { name, id, stored, problem: NOT_A_VALUE + hint };
}

/** Only one encoding can yield Lastmile's header, so the user need not name it. */
async function ofText(text: string): Promise<StoredValue | undefined> {
  for (const encoding of INPUT_ENCODINGS) {
    const column = decodeColumn(text, encoding);
    const value = column && (await storedValueOf(column.bytes));
    if (value !== undefined) return value;
  }
  return undefined;
}

/** Data from before a migration has no header, so it is searched for in each encoding that fits. */
function ofRawColumns(columns: readonly string[]): StoredValue {
  const digestIn = (encoding: InputEncoding): string[] => {
    const parts = columns.flatMap((text) => decodeColumn(text, encoding)?.bytes ?? []);
    const record = Buffer.concat(parts);
    return parts.length < columns.length || record.length === 0 ? [] : [sha256Text(record)];
  };
  return { digests: [...new Set(INPUT_ENCODINGS.flatMap(digestIn))] };
}

async function valuesIn(lines: AsyncIterable<string>, file: string): Promise<StoredRow[]> {
  const rows: StoredRow[] = [];
  for await (const { line, text } of joinedValues(lines)) {
    const stored = await ofText(text.replace(/^"(.*)"$/, '$1'));
    const name = `${file}, line ${line}`;
    rows.push(stored === undefined ? { name, stored: UNREADABLE, problem: NOT_A_VALUE } : { name, stored });
  }
  return rows.length === 1 ? rows.map((row) => ({ ...row, name: file })) : rows;
}

interface TextValue {
  readonly line: number;
  readonly isWrapped: boolean;
  text: string;
}

/** Joins the lines of a wrapped value. A long line or a header starts the next value, so no value hides behind another. */
async function* joinedValues(lines: AsyncIterable<string>): AsyncGenerator<TextValue> {
  let value: TextValue | undefined;
  let line = 0;
  for await (const whole of lines) {
    line++;
    const text = whole.trim();
    if (text === '') continue;
    const isShort = text.length <= MAX_WRAPPED_LENGTH;
    if (value?.isWrapped && isShort && !HAS_VALUE.test(text)) {
      if (value.text.length < KEPT_LENGTH) value.text += text;
      continue;
    }
    if (value !== undefined) yield value;
    value = { line, text, isWrapped: isShort };
  }
  if (value !== undefined) yield value;
}
