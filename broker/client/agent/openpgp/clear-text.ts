/** Writes OpenPGP's clear-signed text (RFC 9580, section 7). */

import type { Hash } from 'node:crypto';

/** GnuPG cannot verify lines of about 20,000 bytes. */
const MAX_LINE_BYTES = 19_000;
const MAX_TEXT_BYTES = 64 << 20;
/** Strings of this size are collected young. */
const BLOCK_BYTES = 32 << 10;

function trimmedLines(latin1: string): string[] {
  return latin1.replace(/(?<![ \t\r])[ \t\r]+(?=\n|$)/g, '').split('\n');
}

/** Returns the bytes that a clear signature covers: CRLF between lines, and no blanks at their ends. */
export function canonicalText(latin1: string): Buffer {
  return Buffer.from(trimmedLines(latin1.replace(/\n$/, '')).join('\r\n'), 'latin1');
}

/** Hashes a text as it arrives. Holds the output, once, because none may be written without its signature. */
export class ClearText {
  readonly #content: Hash;
  /** Grows in place. Escaping at most doubles the text. */
  readonly #output = new ArrayBuffer(0, { maxByteLength: 3 * MAX_TEXT_BYTES });
  #unfinishedLine = '';
  #lineCount = 0;
  #inputBytes = 0;

  /** @param content receives the canonical text */
  constructor(hash: string, content: Hash) {
    this.#content = content;
    this.#append(`-----BEGIN PGP SIGNED MESSAGE-----\nHash: ${hash}\n\n`);
  }

  /** @throws Error for text that verifiers disagree about, as does `end` */
  update(chunk: Buffer): void {
    this.#inputBytes += chunk.length;
    if (this.#inputBytes > MAX_TEXT_BYTES) throw new Error('it is over 64 MiB: use a detached signature');
    for (let at = 0; at < chunk.length; at += BLOCK_BYTES) {
      const block = chunk.toString('latin1', at, at + BLOCK_BYTES);
      const end = block.lastIndexOf('\n');
      if (end >= 0) {
        this.#addLines(this.#unfinishedLine + block.slice(0, end));
        this.#unfinishedLine = '';
      }
      this.#unfinishedLine += block.slice(end + 1);
    }
  }

  end(): void {
    if (this.#unfinishedLine !== '' || this.#lineCount === 0) this.#addLines(this.#unfinishedLine);
  }

  signedWith(armored: Buffer): Buffer {
    this.#append(armored.toString('latin1'));
    return Buffer.from(this.#output);
  }

  #addLines(latin1: string): void {
    const lines = trimmedLines(latin1);
    const at = lines.findIndex((line) => line.length > MAX_LINE_BYTES || /[\0\r]/.test(line));
    if (at >= 0) {
      throw new Error(
        `cannot clear-sign line ${this.#lineCount + at + 1}, which has a NUL, a lone carriage return or over ${MAX_LINE_BYTES} bytes: use a detached signature`,
      );
    }
    if (this.#lineCount > 0) this.#content.update('\r\n');
    this.#content.update(lines.join('\r\n'), 'latin1');
    this.#lineCount += lines.length;
    this.#append(`${lines.join('\n').replace(/^(?=-|From )/gm, '- ')}\n`);
  }

  #append(latin1: string): void {
    const at = this.#output.byteLength;
    this.#output.resize(at + latin1.length);
    Buffer.from(this.#output, at, latin1.length).write(latin1, 'latin1');
  }
}
