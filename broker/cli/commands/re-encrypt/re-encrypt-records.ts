/** Implements `re-encrypt --records`, which migrates database rows that are exported as JSON lines. */

import { Readable } from 'node:stream';
import { buffer as toBuffer } from 'node:stream/consumers';
import { nonEmptyContext } from '../../../base/context-limits.ts';
import type { DecryptInput } from '../../../client/client.ts';
import { ByteSource } from '../../../client/envelope/byte-source.ts';
import { assertAccepted, readHeader, rewrappedHeader } from '../../../client/envelope/envelope.ts';
import { EnvelopeError } from '../../../client/envelope/frames.ts';
import {
  type Column,
  decodeColumn,
  FORMS,
  type InputEncoding,
  looksLikeHex,
  type OutputEncoding,
} from '../../../common/records/record-encodings.ts';
import {
  contextOfRow,
  ESCAPED_TWICE,
  invalidRecord,
  type ReadRow,
  type Row,
  rowsIn,
} from '../../../common/records/record-lines.ts';
import { splitLines } from '../../../common/text/read-lines.ts';
import { parseCiphertext, TAG_BYTES } from '../../../keys/ciphertext.ts';
import { authenticatedFields, rawFields } from '../../input/encryption-options.ts';
import { failureReportOf, formatReport } from '../../shared/failure.ts';
import { printableJson, write } from '../../shared/output.ts';
import { NewDataKey } from './new-data-key.ts';
import { type ReEncryptFlags, reEncryptItem } from './re-encrypt-context.ts';
import type { ReEncryptRun, StoredInput } from './re-encrypt-run.ts';
import { RecordForms } from './record-forms.ts';

interface RecordFlags extends ReEncryptFlags {
  readonly inputEncoding?: InputEncoding;
  readonly outputEncoding?: OutputEncoding;
}

const HEX_ADVICE = 'the record looks like hex, but was read as base64: add --input-encoding hex';

/** Prints the results in input order, and returns how many records failed. A failure does not stop the others. */
export async function reEncryptRecords(run: ReEncryptRun<RecordFlags>, concurrency: number): Promise<number> {
  const { context, flags } = run;
  const counts = { done: 0, nulls: 0, failed: 0 };
  const forms = new RecordForms(flags.outputEncoding && FORMS[flags.outputEncoding]);

  const convertRow = async (row: Row, stored: Column | undefined): Promise<string | null> => {
    if (stored === undefined) {
      counts.nulls++;
      return null;
    }
    const text = await reEncryptRecord(run, forms, row, stored);
    counts.done++;
    return text;
  };
  const reportFailure = async (where: string, error: unknown, row?: Row): Promise<void> => {
    const report = failureReportOf(error);
    if (report === undefined) throw error;
    counts.failed++;
    const isHex = row !== undefined && isRejection(report.reason) && isHexReadAsBase64(row, flags);
    await write(
      context.stderr,
      `${where}: ${formatReport(isHex ? { ...report, advice: HEX_ADVICE } : report)}`,
    );
  };
  const convertRecord = async ({ where, row, stored, error }: InputRecord): Promise<string> => {
    try {
      if (error !== undefined || row === undefined) throw error;
      return formatRow(row.id, await convertRow(row, stored));
    } catch (cause) {
      await reportFailure(where, asInvalidRecord(run.missingOptions.note(cause)), row);
      return '';
    }
  };

  // Latin-1 keeps every byte, so that `rowsIn` can refuse the lines that are not UTF-8.
  const input = Readable.from(context.stdin, { objectMode: false }).setEncoding('latin1');
  const lines = splitLines(input, 'standard input', Number.POSITIVE_INFINITY);
  const records = forms.complete(recordsIn(lines, flags));
  for await (const text of Readable.from(records).map(convertRecord, { concurrency })) {
    await write(context.stdout, text);
  }
  const { done, nulls, failed } = counts;
  await write(context.stderr, `${done} re-encrypted${nulls > 0 ? `, ${nulls} null` : ''}\n`);
  return failed;
}

interface InputRecord extends ReadRow {
  /** Undefined for NULL. */
  readonly stored?: Column | undefined;
}

async function* recordsIn(lines: AsyncIterable<string>, flags: RecordFlags): AsyncGenerator<InputRecord> {
  for await (const record of rowsIn(lines, 'latin1')) yield withColumn(record, flags);
}

function withColumn(record: ReadRow, flags: RecordFlags): InputRecord {
  if (record.row === undefined) return record;
  try {
    return { ...record, stored: readColumn(record.row, 'ciphertext', flags) };
  } catch (error) {
    return { ...record, error };
  }
}

async function reEncryptRecord(
  run: ReEncryptRun<RecordFlags>,
  forms: RecordForms,
  row: Row,
  { bytes: stored, form }: Column,
): Promise<string> {
  const { context, client, flags } = run;
  const frames = ByteSource.of(stored);
  const header = await readHeader(frames);
  const input = requestFor(row, header?.wrapped ?? stored, flags);
  // Request ids are audited, so they must not depend on the associated data, which could then be guessed.
  const item = JSON.stringify([String(row.id), row.ciphertext, row.iv, row.tag, input.encryptionContext]);
  if (header !== undefined) assertAccepted(header, flags);
  forms.assertWritable(form);
  if (header === undefined) {
    await run.warnIfDataKey(input.ciphertext);
    const { ciphertext, version } = await reEncryptItem(context, client, flags, item, input);
    return forms.encode(ciphertext, form, version);
  }
  if (flags.newDataKey === true) {
    const replacement = new NewDataKey(run, item, input);
    const ciphertext = await toBuffer(replacement.fromEnvelope(header, frames));
    const text = forms.encode(ciphertext, form, replacement.made.version);
    await replacement.discardOld();
    return text;
  }
  let version = 0;
  const start = await rewrappedHeader(header, input.associatedData, async (_wrapped, associatedData) => {
    const result = await reEncryptItem(context, client, flags, item, {
      ...input,
      associatedData,
      dataKey: true,
    });
    version = result.version;
    return result.ciphertext;
  });
  return forms.encode(Buffer.concat([start, stored.subarray(header.bytes.length)]), form, version);
}

function asInvalidRecord(error: unknown): unknown {
  return error instanceof EnvelopeError ? invalidRecord(error.message) : error;
}

/** Returns undefined for NULL. */
function readColumn(
  row: Row,
  name: 'ciphertext' | 'iv' | 'tag' | 'associatedData',
  { inputEncoding = 'base64' }: RecordFlags,
): Column | undefined {
  const text = row[name];
  if (typeof text !== 'string') return undefined;
  const column = decodeColumn(text, inputEncoding);
  if (column !== undefined) return column;
  throw invalidRecord(
    `${name}: expected ${inputEncoding}, \\xHEX or vault:vN:BASE64`,
    /^\\\\x|\\n/.test(text) ? ESCAPED_TWICE : undefined,
  );
}

function requestFor(row: Row, stored: Buffer, flags: RecordFlags): StoredInput {
  const encryptionContext = { ...flags.encryptionContext, ...contextOfRow(row) };
  if (flags.addContext && nonEmptyContext(encryptionContext) === undefined)
    throw invalidRecord('--add-context needs `encryptionContext` or --encryption-context');
  return {
    key: flags.key!,
    ...ciphertextFields(row, stored, flags),
    associatedData:
      readColumn(row, 'associatedData', flags)?.bytes ?? authenticatedFields(flags).associatedData,
    encryptionContext,
  };
}

function ciphertextFields(
  row: Row,
  stored: Buffer,
  flags: RecordFlags,
): Pick<DecryptInput, 'ciphertext' | 'raw'> {
  // A migrated row may still have its old IV and tag.
  if (parseCiphertext(stored) !== undefined) return { ciphertext: stored };
  // SQLite's hex() turns NULL into an empty string, so empty means absent.
  const iv = readColumn(row, 'iv', flags)?.bytes ?? Buffer.alloc(0);
  const tag = readColumn(row, 'tag', flags)?.bytes ?? Buffer.alloc(0);
  if (!flags.raw) {
    if (iv.length > 0 || tag.length > 0) throw invalidRecord('`iv` and `tag` need --raw');
    return { ciphertext: stored };
  }
  if (tag.length > 0 && tag.length !== TAG_BYTES)
    throw invalidRecord(`tag: expected ${TAG_BYTES} bytes, not ${tag.length}`);
  const record = Buffer.concat([iv, stored, tag]);
  if (iv.length === 0) return rawFields(record, flags);
  if (iv.length < 12 || iv.length > 16) throw invalidRecord(`iv: expected 12 to 16 bytes, not ${iv.length}`);
  return rawFields(record, { ...flags, ivBytes: String(iv.length) });
}

/** True if the record itself is at fault. The command's own errors have no reason. */
function isRejection(reason: string | undefined): boolean {
  return reason === undefined || reason === 'CIPHERTEXT_REJECTED' || reason === 'REQUEST_INVALID';
}

function isHexReadAsBase64({ ciphertext, iv, tag }: Row, flags: RecordFlags): boolean {
  if (flags.inputEncoding === 'hex') return false;
  return [ciphertext, iv, tag].some((text) => looksLikeHex(text ?? ''));
}

function formatRow(id: Row['id'], ciphertext: string | null): string {
  const idText = typeof id === 'bigint' ? id : JSON.stringify(id);
  return printableJson(`{"id":${idText},"ciphertext":${JSON.stringify(ciphertext)}}\n`);
}
