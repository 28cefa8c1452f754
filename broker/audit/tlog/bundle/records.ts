/** Writes and reads the lines of an audit bundle as a stream (see docs/reference/bundle-format.md). */

import { createHash, type Hash } from 'node:crypto';
import { decodeBase64, HASH_BYTES, TlogError } from '../hash.ts';

const FIRST_LINE = 'lastmile-audit-bundle v1\n';

export type BundlePart =
  | 'file'
  | 'origins'
  | 'key-list'
  | 'checkpoint'
  | 'cosignature'
  | 'map-proof'
  | 'period'
  | 'inclusion'
  | 'chain'
  | 'policy'
  | 'evidence'
  | 'approval';

export class BundleError extends Error {
  override readonly name = 'BundleError';
  readonly part: BundlePart;

  constructor(part: BundlePart, message: string, cause?: unknown) {
    super(message, { cause });
    this.part = part;
  }
}

/** Runs a check and attributes any parse or verification error to `part`. @throws BundleError */
export function checkBundlePart<T>(part: BundlePart, check: () => T): T {
  try {
    return check();
  } catch (error) {
    if (error instanceof TlogError) throw new BundleError(part, error.message, error);
    // Replace the message, because JSON.parse quotes its input.
    if (error instanceof SyntaxError) throw new BundleError(part, 'not JSON', error);
    throw error;
  }
}

/** The number of fields in each record type. Only the last field may contain spaces. */
const FIELDS = {
  'lastmile-audit-bundle': 1,
  subject: 1,
  period: 2,
  origins: 1,
  'key-list': 2,
  checkpoint: 1,
  from: 4,
  to: 4,
  policy: 2,
  evidence: 2,
  cited: 3,
  entry: 3,
  withheld: 3,
  end: 1,
} as const;
type RecordType = keyof typeof FIELDS;

/** Fits the largest policy, 8 MiB, in base64. */
const MAX_LINE_BYTES = 12 << 20;
/** A consistency proof has at most two hashes for each level of a tree with 2^53 leaves. */
const MAX_HASHES = 106;
const NEWLINE = 0x0a;
const SPACE = 0x20;

export function formatRecord(type: RecordType, ...fields: readonly (string | number)[]): string {
  return `${type} ${fields.join(' ')}\n`;
}

/** Encodes hashes as one field: their concatenation in base64, or `-` if there are none. */
export function formatHashes(hashes: readonly Uint8Array[]): string {
  return hashes.length === 0 ? '-' : Buffer.concat(hashes).toBase64();
}

export function parseHashes(field: string): Uint8Array[] {
  if (field === '-') return [];
  const bytes = decodeBase64(field);
  if (bytes.length === 0 || bytes.length % HASH_BYTES !== 0) throw new TlogError('a hash must be 32 bytes');
  if (bytes.length > MAX_HASHES * HASH_BYTES) {
    throw new TlogError(`a proof has more than ${MAX_HASHES} hashes`);
  }
  const hashes: Uint8Array[] = [];
  for (let at = 0; at < bytes.length; at += HASH_BYTES) hashes.push(bytes.subarray(at, at + HASH_BYTES));
  return hashes;
}

export function encodeText(text: string): string {
  return Buffer.from(text).toString('base64');
}

export function decodeText(field: string): string {
  return utf8(decodeBase64(field));
}

const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

function utf8(bytes: Uint8Array): string {
  try {
    return UTF8.decode(bytes);
  } catch (cause) {
    throw new TlogError('not UTF-8', { cause });
  }
}

/** A bundle claims to hold every entry of `subject` with `from` ≤ time < `to` (RFC 3339, UTC, milliseconds). */
export interface Claim {
  readonly subject: string;
  readonly from: string;
  readonly to: string;
}

export type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Wraps the brokers' exported sections in a header and a trailer. `origins` is the signed list of origins. */
export async function* bundleFile(
  { subject, from, to }: Claim,
  origins: string | undefined,
  sections: readonly Chunks[],
): AsyncGenerator<Uint8Array> {
  const header = [FIRST_LINE, formatRecord('subject', subject), formatRecord('period', from, to)];
  if (origins !== undefined) header.push(formatRecord('origins', encodeText(origins)));
  const digest = createHash('sha256');
  for (const section of [[Buffer.from(header.join(''))], ...sections]) {
    for await (const chunk of section) {
      digest.update(chunk);
      yield chunk;
    }
  }
  yield Buffer.from(formatRecord('end', digest.digest('hex')));
}

/** Reads records with one line of look-ahead. Its methods throw BundleError. */
export class RecordReader {
  readonly #chunks: AsyncIterator<Uint8Array> | Iterator<Uint8Array>;
  readonly #digest: Hash = createHash('sha256');
  #rest: Buffer = Buffer.alloc(0);
  #next: { readonly type: string; readonly bytes: Buffer } | undefined;
  /** The 1-based number of the last line consumed, or of the next line if that is malformed or unexpected. */
  line = 0;

  constructor(chunks: Chunks) {
    this.#chunks =
      Symbol.asyncIterator in chunks ? chunks[Symbol.asyncIterator]() : chunks[Symbol.iterator]();
  }

  async peek(): Promise<string> {
    if (this.#next !== undefined) return this.#next.type;
    const pieces: Buffer[] = [];
    let length = 0;
    let end = this.#rest.indexOf(NEWLINE);
    for (; end < 0 && length <= MAX_LINE_BYTES; end = this.#rest.indexOf(NEWLINE)) {
      pieces.push(this.#rest);
      length += this.#rest.length;
      if (!(await this.#fill())) throw this.#malformed('the file ends before its last line');
    }
    if (end < 0 || length + end >= MAX_LINE_BYTES) throw this.#malformed('a line is longer than 12 MiB');
    const last = this.#rest.subarray(0, end + 1);
    this.#rest = this.#rest.subarray(end + 1);
    const bytes = length === 0 ? last : Buffer.concat([...pieces, last]);
    const type = bytes.toString('latin1', 0, Math.max(0, bytes.indexOf(SPACE)));
    if (!Object.hasOwn(FIELDS, type)) throw this.#malformed('this is not a line of an audit bundle');
    this.#next = { type, bytes };
    return type;
  }

  /** Consumes the next record, which must have this type, and returns its fields. */
  async take(type: RecordType): Promise<string[]> {
    const found = this.#next?.type ?? (await this.peek());
    if (found !== type) throw this.#malformed(`found \`${found}\` where \`${type}\` is expected`);
    const { bytes } = this.#next!;
    this.#next = undefined;
    this.line++;
    if (type !== 'end') this.#digest.update(bytes);
    const text = checkBundlePart('file', () => utf8(bytes));
    const fields: string[] = [];
    let at = type.length + 1;
    while (fields.length < FIELDS[type] - 1) {
      const space = text.indexOf(' ', at);
      if (space < 0) throw new BundleError('file', `\`${type}\` must have ${FIELDS[type]} fields`);
      fields.push(text.slice(at, space));
      at = space + 1;
    }
    fields.push(text.slice(at, -1));
    return fields;
  }

  /** Consumes the trailer, verifies its digest, and checks that the file ends there. */
  async end(): Promise<void> {
    const [digest] = await this.take('end');
    if (digest !== this.#digest.digest('hex'))
      throw new BundleError('file', 'the file does not match the digest in its last line');
    do {
      if (this.#rest.length > 0) throw this.#malformed('unexpected data after the last line');
    } while (await this.#fill());
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }

  async #fill(): Promise<boolean> {
    const { done, value } = await this.#chunks.next();
    if (done === true) return false;
    this.#rest = Buffer.from(value.buffer, value.byteOffset, value.length);
    return true;
  }

  #malformed(message: string): BundleError {
    this.line++;
    return new BundleError('file', message);
  }
}
