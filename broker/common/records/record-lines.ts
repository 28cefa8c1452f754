/** Parses the JSON lines of `re-encrypt --records`, without rounding their numbers. */

import { isUtf8 } from 'node:buffer';
import { z } from 'zod';
import type { EncryptionContext } from '../../base/context-limits.ts';
import { withJsonMistake } from '../../base/pasted.ts';
import { CliError, EXIT } from '../errors/cli-error.ts';

const NOT_AN_ID = 'expected a string or an integer';
const ROW = z.strictObject({
  id: z.union([z.string(), z.bigint(), z.int()], NOT_AN_ID),
  ciphertext: z.string().nullable(),
  iv: z.string().nullish(),
  tag: z.string().nullish(),
  associatedData: z.string().nullish(),
  encryptionContext: z.unknown().optional(),
});
/** Refuses NULL, because dropping the pair would leave the record unbound, and `1.0`, which has several spellings. */
const CONTEXT = z
  .record(z.string(), z.union([z.string(), z.bigint().transform(String)], NOT_AN_ID))
  .nullish();

export type Row = z.infer<typeof ROW>;

export const ESCAPED_TWICE =
  'if the export doubled its backslashes, use `psql -At` instead of COPY, or `mysql --raw`';

export function invalidRecord(why: string, advice?: string): CliError {
  return new CliError(EXIT.failed, `invalid record: ${why}`, advice === undefined ? {} : { advice });
}

export interface ReadRow {
  readonly where: string;
  readonly row?: Row | undefined;
  /** Set if the record cannot be read. */
  readonly error?: unknown;
}

/** Yields every record, also those after an invalid one. @param encoding turns a line back into its bytes */
export async function* rowsIn(
  lines: AsyncIterable<string>,
  encoding: 'latin1' | 'utf8',
): AsyncGenerator<ReadRow> {
  let number = 0;
  for await (const line of lines) yield* rowsOfLine(Buffer.from(line, encoding), `line ${++number}`);
}

function rowsOfLine(line: Buffer, where: string): ReadRow[] {
  try {
    const records = parseLine(line);
    if (records.length === 1) return [readRow(records[0], where)];
    return records.map((record, i) => readRow(record, `${where}, record ${i + 1}`));
  } catch (error) {
    return [{ where, error }];
  }
}

function readRow(record: unknown, where: string): ReadRow {
  try {
    return { where, row: validate(ROW, record, []) };
  } catch (error) {
    return { where, error };
  }
}

/** A line with a JSON array, or a part of one, may have no record or several. */
function parseLine(line: Buffer): readonly unknown[] {
  if (line.includes(0)) {
    throw invalidRecord('it is not JSON', 'if the file is UTF-16, convert it to UTF-8');
  }
  // A replacement character would change the row's id, or bind the record to the wrong context.
  if (!isUtf8(line)) {
    throw invalidRecord('it is not UTF-8', "set the database client's encoding to UTF-8, and export again");
  }
  // `trim` removes a byte order mark too. `sqlite3 -json` and `json_agg` print an array with one row on each line.
  const text = line
    .toString()
    .trim()
    .replace(/^\[|[,\]]$/g, '');
  if (text === '{') {
    throw invalidRecord('it spans several lines', 'export compact JSON, without line breaks inside a record');
  }
  return parseJson(`[${text}]`, 'it') as unknown[];
}

/** A database without a JSON type exports the object as text. */
export function contextOfRow({ encryptionContext: given }: Row): EncryptionContext {
  const value = typeof given === 'string' ? parseJson(given, 'encryptionContext') : given;
  return validate(CONTEXT, value, ['encryptionContext']) ?? {};
}

function parseJson(text: string, subject: string): unknown {
  try {
    return JSON.parse(text, exactInteger);
  } catch {
    if (text.includes('\\\\"')) throw invalidRecord(`${subject} is not JSON`, ESCAPED_TWICE);
    throw invalidRecord(withJsonMistake(`${subject} is not JSON`, text));
  }
}

/** A rounded integer would be the id of another row or customer. */
function exactInteger(_name: string, value: unknown, { source = '' }: { source?: string } = {}): unknown {
  return /^-?\d+$/.test(source) ? BigInt(source) : value;
}

function validate<T>(schema: z.ZodType<T>, value: unknown, path: readonly string[]): T {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const problems = parsed.error.issues.map((issue) => [...path, ...issue.path, issue.message].join(': '));
  throw invalidRecord(problems.join('; '));
}
