/** Follows the file in which an HSM logs the uses of its keys: one line for each, `TIME SERIAL CKA_ID`, and anything after that. */

import { hash } from 'node:crypto';
import { constants, type FileHandle, open } from 'node:fs/promises';

/** Where reading goes on. Known by content, so that it is found again after a rename as after a copy. */
export type Cursor = {
  readonly offset: number;
  /** SHA-256, base64url, of the `TAIL_BYTES` before `offset`. */
  readonly tail: string;
};

interface LogReading {
  readonly cursor: Cursor;
  /** The cursor is not in the file any more, or there was none: nothing was read, and the new one is at the end. */
  readonly isNew: boolean;
  readonly unreadableLines: number;
}

type OnUse = (ckaId: string) => void;
/** Returns false for a line that cannot be read. */
type OnLine = (line: string) => boolean;

const TAIL_BYTES = 1024;
/** What one turn of the event loop parses, and the longest line. */
const CHUNK_BYTES = 64 * 1024;
/** A later field of a time that is written with spaces: a clock, an offset, a zone, a month, or a day, year or fraction. */
const TIME_PART =
  /^(?:\d\d?:\d\d\S*|[+-]\d\d:?(?:\d\d)?|\d{1,9}(?:z|[+-][\d:]+)?|z|utc|gmt|[a-z]{1,3}[sde]t|[ap]m|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)$/;
const CKA_ID = /^(?:[0-9a-f]+|[0-9a-f]{2}(?::[0-9a-f]{2})+|-)$/;

const normalised = (field: string): string => field.toLowerCase().replace(/^0x/, '');

/** Reports the use in a line if it is of the token `serial`. @returns false if the line cannot be read */
function readLine(line: string, serial: string, onUse: OnUse): boolean {
  const fields = (line.match(/[^\s,;"[\]]+/g) ?? []).map(normalised);
  const isBeforeId = (at: number): boolean => CKA_ID.test(fields[at + 1] ?? '');
  let at = 1;
  while (fields[at] !== serial && TIME_PART.test(fields[at] ?? '')) at++;
  if (fields[at] === serial) {
    if (isBeforeId(at)) onUse(fields[at + 1]!.replaceAll(':', ''));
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

/** The file up to where it ended when it was opened. */
export class TokenLog implements AsyncDisposable {
  readonly #path: string;
  readonly #file: FileHandle;
  readonly #size: number;

  private constructor(path: string, file: FileHandle, size: number) {
    this.#path = path;
    this.#file = file;
    this.#size = size;
  }

  /** @throws when it cannot be opened, or is no regular file */
  static async open(path: string): Promise<TokenLog> {
    await using opened = new AsyncDisposableStack();
    // Opening a named pipe would wait for a writer.
    const file = opened.use(await open(path, constants.O_RDONLY | constants.O_NONBLOCK));
    const stats = await file.stat();
    if (!stats.isFile()) throw new Error(`${path} is not a regular file`);
    opened.move();
    return new TokenLog(path, file, stats.size);
  }

  /** Reports the uses of the token `serial` in the whole lines after `from`. Where the file was rotated, the rest of `PATH.1` comes first. */
  async read(from: Cursor | undefined, serial: string, onUse: OnUse): Promise<LogReading> {
    const onLine: OnLine = (line) => readLine(line, normalised(serial), onUse);
    if (from === undefined) return await this.#skip();
    if (await this.#has(from)) return await this.#lines(from.offset, onLine);
    await using rotated = await TokenLog.open(`${this.#path}.1`).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error;
      return undefined;
    });
    if (rotated === undefined || !(await rotated.#has(from))) return await this.#skip();
    const rest = await rotated.#lines(from.offset, onLine);
    const next = await this.#lines(0, onLine);
    // Until the new file has a line, its writer may still be writing to the old one.
    if (next.cursor.offset === 0) return rest;
    return { ...next, unreadableLines: rest.unreadableLines + next.unreadableLines };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#file.close();
  }

  async #skip(): Promise<LogReading> {
    const { cursor } = await this.#lines(Math.max(0, this.#size - CHUNK_BYTES), () => true);
    return { cursor, isNew: true, unreadableLines: 0 };
  }

  async #lines(from: number, onLine: OnLine): Promise<LogReading> {
    let offset = from;
    let unreadableLines = 0;
    for (;;) {
      const chunk = await this.#bytes(offset, Math.min(this.#size, offset + CHUNK_BYTES));
      const lastBreak = Math.max(chunk.lastIndexOf('\n'), chunk.lastIndexOf('\r'));
      const end = lastBreak + 1 || (chunk.length === CHUNK_BYTES ? CHUNK_BYTES : 0);
      if (end === 0) break;
      // The fields are ASCII, so dropping byte-order marks and single NULs also decodes UTF-16 from any offset.
      const text = chunk
        .toString('latin1', 0, end)
        .replaceAll(/\xef\xbb\xbf|\xff\xfe|\xfe\xff|(?<!\0)\0(?!\0)/g, '');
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
