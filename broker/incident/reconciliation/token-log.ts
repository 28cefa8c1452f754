/** Follows an HSM's usage log, which has one line per key use (see docs/guides/reconcile.md). */

import { hash } from 'node:crypto';
import { constants, type FileHandle, open } from 'node:fs/promises';
import { type Encoding, encodingOf, MARK_BYTES } from '../../base/decode.ts';
import type { Heartbeat } from './collector-watch.ts';

/** The position at which reading resumes. It is identified by content, so it survives rotation by rename or by copy. */
export type Cursor = {
  readonly offset: number;
  /** SHA-256, base64url, of the `TAIL_BYTES` before `offset`. */
  readonly tail: string;
};

interface LinesRead {
  readonly cursor: Cursor;
  /** True if there was no cursor, or it no longer matches the file. Nothing was read, and `cursor` is at the end. */
  readonly isNew: boolean;
  readonly unreadableLines: number;
}

/** What the collector says about the token in comments, which releases without this feature ignore. */
interface Notes {
  /** The latest one in this reading. */
  heartbeat: Heartbeat | undefined;
  /** The reason for each gap. */
  readonly gaps: string[];
}

/** `keyType` is set if the line has one, for an HSM whose IDs are unique only within a type. */
type OnUse = (ckaId: string, keyType: string | undefined) => void;
/** Returns false for a line that cannot be read. */
type OnLine = (line: string) => boolean;

const TAIL_BYTES = 1024;
/** Bytes parsed per event loop turn, and also the maximum line length. */
const CHUNK_BYTES = 64 * 1024;
/** Matches a later field of a timestamp with spaces: a time of day, offset, zone, month, day, year or fraction. */
const TIME_PART =
  /^(?:\d\d?:\d\d\S*|[+-]\d\d:?(?:\d\d)?|\d{1,9}(?:z|[+-][\d:]+)?|z|utc|gmt|[a-z]{1,3}[sde]t|[ap]m|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)$/;
const CKA_ID = /^(?:[0-9a-f]+|[0-9a-f]{2}(?::[0-9a-f]{2})+|-)$/;
const KEY_TYPE = /\skey-type=(asymmetric|hmac|aes)(?!\S)/;
const NOTE = /^# (heartbeat|gap) (.*?)(?: reason=(.*))?$/;
const MAX_SILENCE_SECONDS = 3600;

/** Returns the number of bytes up to the end of the last line break. */
function completeLinesLength(chunk: Buffer, encoding: Encoding): number {
  if (encoding === 'utf-8') return Math.max(chunk.lastIndexOf('\n'), chunk.lastIndexOf('\r')) + 1;
  const units = new TextDecoder(encoding, { ignoreBOM: true }).decode(chunk);
  return 2 * (Math.max(units.lastIndexOf('\n'), units.lastIndexOf('\r')) + 1);
}

const normalised = (field: string): string => field.toLowerCase().replace(/^0x/, '');

/** Calls `onUse` if the line is a use on the token `serial`. Returns false if the line cannot be parsed. */
function readLine(line: string, serial: string, onUse: OnUse): boolean {
  const fields = (line.match(/[^\s,;"[\]]+/g) ?? []).map(normalised);
  const isBeforeId = (at: number): boolean => CKA_ID.test(fields[at + 1] ?? '');
  let at = 1;
  while (fields[at] !== serial && TIME_PART.test(fields[at] ?? '')) at++;
  if (fields[at] === serial) {
    const ckaId = fields[at + 1] ?? '';
    if (isBeforeId(at)) onUse(ckaId.replaceAll(':', ''), KEY_TYPE.exec(line)?.[1]);
    return isBeforeId(at);
  }
  // A use of this token in an unknown layout must not pass for a line of another token.
  if (fields.some((field, i) => field === serial && isBeforeId(i))) return false;
  // The serial of another token may look like a part of a time.
  return (
    fields.length === 0 ||
    fields[0]!.startsWith('#') ||
    fields.some((_, i) => i > 0 && i <= at && isBeforeId(i))
  );
}

/** Adds the line to `notes` if it is a note about the token `serial`. Returns false if it is no note about any token. */
function readNote(line: string, serial: string, notes: Notes): boolean {
  const [, kind, text = '', reason = 'the collector gave no reason'] = NOTE.exec(line) ?? [];
  const field = (name: string) => new RegExp(`(?:^| )${name}=(\\S+)`).exec(text)?.[1];
  const token = field('token');
  if (token === undefined) return false;
  if (normalised(token) !== serial) return true;
  const heartbeat = kind === 'heartbeat' ? heartbeatOf(field) : undefined;
  if (heartbeat !== undefined) notes.heartbeat = heartbeat;
  else notes.gaps.push(kind === 'gap' ? reason.replaceAll(/[^ -~]/g, '?') : 'a heartbeat is malformed');
  return true;
}

function heartbeatOf(field: (name: string) => string | undefined): Heartbeat | undefined {
  const time = Date.parse(field('time') ?? '');
  const maxSilence = Number(field('max-silence'));
  const idBytes = field('id-bytes');
  if (Number.isNaN(time)) return undefined;
  if (!(maxSilence >= 1 && maxSilence <= MAX_SILENCE_SECONDS)) return undefined;
  const heartbeat = { time: new Date(time).toISOString(), maxSilenceMs: Math.round(maxSilence * 1000) };
  if (idBytes === undefined) return heartbeat;
  return /^[1-9]\d?$/.test(idBytes) ? { ...heartbeat, idBytes: Number(idBytes) } : undefined;
}

/** Reads the usage log up to the size that it had when it was opened. */
export class TokenLog implements AsyncDisposable {
  readonly #path: string;
  readonly #file: FileHandle;
  readonly #size: number;

  private constructor(path: string, file: FileHandle, size: number) {
    this.#path = path;
    this.#file = file;
    this.#size = size;
  }

  /** @throws if the path cannot be opened or is not a regular file */
  static async open(path: string): Promise<TokenLog> {
    await using opened = new AsyncDisposableStack();
    // O_NONBLOCK prevents a named pipe from blocking until it has a writer.
    const file = opened.use(await open(path, constants.O_RDONLY | constants.O_NONBLOCK));
    const stats = await file.stat();
    if (!stats.isFile()) throw new Error(`${path} is not a regular file`);
    opened.move();
    return new TokenLog(path, file, stats.size);
  }

  /** Reports the token's uses in the complete lines after `from`. After a rotation, finishes `PATH.1` first. */
  async read(from: Cursor | undefined, serial: string, onUse: OnUse): Promise<LinesRead & Notes> {
    const token = normalised(serial);
    const notes: Notes = { heartbeat: undefined, gaps: [] };
    const onNote: OnLine = (line) => line.startsWith('#') && readNote(line, token, notes);
    const read = await this.#readFrom(from, (line) => onNote(line) || readLine(line, token, onUse), onNote);
    // Skipped lines show that the log has heartbeats, but their gaps precede the comparison.
    return { ...read, heartbeat: notes.heartbeat, gaps: read.isNew ? [] : notes.gaps };
  }

  async #readFrom(from: Cursor | undefined, onLine: OnLine, onSkipped: OnLine): Promise<LinesRead> {
    if (from === undefined) return await this.#skip(onSkipped);
    if (await this.#has(from)) return await this.#lines(from.offset, onLine);
    await using rotated = await TokenLog.open(`${this.#path}.1`).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error;
      return undefined;
    });
    if (rotated === undefined || !(await rotated.#has(from))) return await this.#skip(onSkipped);
    const rest = await rotated.#lines(from.offset, onLine);
    const next = await this.#lines(0, onLine);
    // Until the new file has a line, its writer may still be writing to the old one.
    if (next.cursor.offset === 0) return rest;
    return { ...next, unreadableLines: rest.unreadableLines + next.unreadableLines };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#file.close();
  }

  async #skip(onSkipped: OnLine): Promise<LinesRead> {
    const { cursor } = await this.#lines(Math.max(0, this.#size - CHUNK_BYTES), onSkipped);
    return { cursor, isNew: true, unreadableLines: 0 };
  }

  async #lines(from: number, onLine: OnLine): Promise<LinesRead> {
    const encoding = encodingOf(await this.#bytes(0, MARK_BYTES));
    // A stored cursor may point into the code unit of a line break.
    let offset = encoding === 'utf-8' ? from : Math.min(this.#size, from + (from % 2));
    let unreadableLines = 0;
    for (;;) {
      const chunk = await this.#bytes(offset, Math.min(this.#size, offset + CHUNK_BYTES));
      const end = completeLinesLength(chunk, encoding) || (chunk.length === CHUNK_BYTES ? CHUNK_BYTES : 0);
      if (end === 0) break;
      // Not strict: a damaged line counts as unreadable, and must not hide the uses after it.
      const text = new TextDecoder(encoding).decode(chunk.subarray(0, end));
      for (const line of text.split(/[\r\n]/)) if (!onLine(line)) unreadableLines += 1;
      offset += end;
    }
    return { cursor: { offset, tail: await this.#tail(offset) }, isNew: false, unreadableLines };
  }

  async #has({ offset, tail }: Cursor): Promise<boolean> {
    return offset <= this.#size && (await this.#tail(offset)) === tail;
  }

  async #tail(offset: number): Promise<string> {
    return hash('sha256', await this.#bytes(Math.max(0, offset - TAIL_BYTES), offset), 'base64url');
  }

  async #bytes(from: number, to: number): Promise<Buffer> {
    const { buffer, bytesRead } = await this.#file.read(Buffer.alloc(to - from), 0, to - from, from);
    return buffer.subarray(0, bytesRead);
  }
}
