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

type OnUse = (serial: string, ckaId: string) => void;

const TAIL_BYTES = 1024;
/** What one turn of the event loop parses, and the longest line. */
const CHUNK_BYTES = 64 * 1024;
const LINE = /^\S+[ \t]+(\S+)[ \t]+([0-9A-Fa-f]+|-)(?:\s|$)/;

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

  /** The whole lines after `from`. Where the file was rotated, the rest of `PATH.1` comes first. */
  async read(from: Cursor | undefined, onUse: OnUse): Promise<LogReading> {
    if (from === undefined) return await this.#skip();
    if (await this.#has(from)) return await this.#lines(from.offset, onUse);
    await using rotated = await TokenLog.open(`${this.#path}.1`).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error;
      return undefined;
    });
    if (rotated === undefined || !(await rotated.#has(from))) return await this.#skip();
    const rest = await rotated.#lines(from.offset, onUse);
    const next = await this.#lines(0, onUse);
    // Until the new file has a line, its writer may still be writing to the old one.
    if (next.cursor.offset === 0) return rest;
    return { ...next, unreadableLines: rest.unreadableLines + next.unreadableLines };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#file.close();
  }

  async #skip(): Promise<LogReading> {
    const { cursor } = await this.#lines(Math.max(0, this.#size - CHUNK_BYTES), () => undefined);
    return { cursor, isNew: true, unreadableLines: 0 };
  }

  async #lines(from: number, onUse: OnUse): Promise<LogReading> {
    let offset = from;
    let unreadableLines = 0;
    for (;;) {
      const chunk = await this.#bytes(offset, Math.min(this.#size, offset + CHUNK_BYTES));
      const end = chunk.lastIndexOf('\n') + 1 || (chunk.length === CHUNK_BYTES ? CHUNK_BYTES : 0);
      if (end === 0) break;
      for (const line of chunk.toString('latin1', 0, end).split('\n')) {
        const fields = LINE.exec(line);
        if (fields !== null) onUse(fields[1]!, fields[2]!.toLowerCase());
        else if (line.trim() !== '') unreadableLines += 1;
      }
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
