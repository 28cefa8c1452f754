/** Implements `seal` and `open`, which encrypt locally in the envelopes that the CLI also reads and writes. */

import { lastmile } from '../base/command-hint.ts';
import { type Bytes, joinedBytes } from './bytes.ts';
import type { DataKeys, KeyScope } from './data-keys.ts';
import { ByteSource } from './envelope/byte-source.ts';
import type { FetchedKey } from './envelope/data-key-cache.ts';
import {
  AesV3Error,
  DATA_KEY_BYTES,
  isSalted,
  isWrappingAssociatedData,
  openCiphertext,
  RewrapError,
  readHeader,
  rewrappedHeader,
  sealEnvelope,
  sealInMemory,
} from './envelope/envelope.ts';
import { type Batch, EnvelopeError, flattened } from './envelope/frames.ts';
import {
  checkedBytes,
  checkedOptions,
  checkedString,
  checkedStringMap,
  requireField,
} from './transport/arguments.ts';
import { invalidRequest, LastmileError } from './transport/errors.ts';
import { cancelled } from './transport/retry.ts';
import type { CallOptions } from './transport/transport.ts';

interface EnvelopeInput {
  readonly key: string;
  /** Authenticated but not stored, such as a row's ID. The broker does not see it. A string is encoded as UTF-8. */
  readonly associatedData?: Uint8Array | string;
  /** Authenticated too, but rules see it and the audit log keeps it. At most 8 pairs and 1 KiB. A256GCM only. */
  readonly encryptionContext?: Readonly<Record<string, string>>;
}

/** The input of `seal`. */
export interface SealInput extends EnvelopeInput {
  /** Of any size. A string is encoded as UTF-8. */
  readonly plaintext: Uint8Array | string;
}

/** The result of `seal`. */
export interface Sealed {
  readonly ciphertext: Bytes;
  /** The key version that wraps the data key. */
  readonly version: number;
}

/** The input of `open`. `associatedData` and `encryptionContext` must match those used to seal. */
export interface OpenInput extends EnvelopeInput {
  readonly ciphertext: Uint8Array;
}

/** The result of `open`. */
export interface Opened {
  readonly plaintext: Bytes;
  readonly version: number;
}

/** The input of `sealStream`. */
export interface SealStreamInput extends EnvelopeInput {
  /** Such as a Node or web stream. */
  readonly plaintext: AsyncIterable<Uint8Array | string>;
}

/** The input of `openStream`. */
export interface OpenStreamInput extends EnvelopeInput {
  readonly ciphertext: AsyncIterable<Uint8Array>;
}

/** The plaintexts that `open` has returned. Its result has no other field by which to recognize it in a request. */
const openedPlaintexts = new WeakSet<object>();

/** One call of `seal`, `open`, `rewrap` or a stream form. */
export class EnvelopeCall {
  readonly #keys: DataKeys;
  readonly #options: CallOptions;
  readonly #scope: KeyScope;
  readonly #associatedData: Uint8Array;
  /** Set once the broker has answered `open` or `rewrap`. */
  #version = 0;

  constructor(keys: DataKeys, input: EnvelopeInput, options: CallOptions) {
    requireField(input, 'key');
    this.#keys = keys;
    this.#options = checkedOptions(options);
    this.#scope = {
      key: checkedString(input.key, 'key'),
      encryptionContext: checkedStringMap(input.encryptionContext ?? {}, 'encryptionContext'),
    };
    // Copied, like the plaintext, because it is used only after the broker has answered.
    this.#associatedData = new Uint8Array(checkedBytes(input.associatedData ?? '', 'associatedData'));
  }

  async seal(input: SealInput): Promise<Sealed> {
    requireField(input, 'plaintext');
    refuseVersion(input);
    const plaintext = Buffer.from(checkedBytes(input.plaintext, 'plaintext'));
    let dataKey: FetchedKey | undefined;
    try {
      dataKey = await this.#keys.generate(this.#scope, this.#options);
      return {
        ciphertext: joinedBytes(sealInMemory(dataKey, this.#associatedData, plaintext)),
        version: dataKey.version,
      };
    } finally {
      dataKey?.plaintext.fill(0);
      plaintext.fill(0);
    }
  }

  async open(input: OpenInput): Promise<Opened> {
    requireField(input, 'ciphertext');
    const source = ByteSource.of(checkedBytes(input.ciphertext, 'ciphertext'));
    const pieces: Buffer[] = [];
    try {
      for await (const batch of this.#opened(source)) pieces.push(...batch);
      const plaintext = joinedBytes(pieces);
      openedPlaintexts.add(plaintext);
      return { plaintext, version: this.#version };
    } finally {
      for (const piece of pieces) piece.fill(0);
    }
  }

  async rewrap(input: OpenInput): Promise<Sealed> {
    requireField(input, 'ciphertext');
    const stored = Buffer.from(checkedBytes(input.ciphertext, 'ciphertext'));
    try {
      return { ciphertext: joinedBytes(await this.#rewrapped(stored)), version: this.#version };
    } catch (error) {
      throw this.#asRejection('rewrap', error);
    }
  }

  async #rewrapped(stored: Buffer): Promise<Uint8Array[]> {
    const header = await readHeader(ByteSource.of(stored));
    const reEncrypt = async (ciphertext: Uint8Array, associatedData: Uint8Array): Promise<Uint8Array> => {
      const request = { ...this.#scope, ciphertext, associatedData, dataKey: header !== undefined };
      const result = await this.#keys.reEncrypt(request, this.#options);
      this.#version = result.version;
      return result.ciphertext;
    };
    if (header === undefined) return [await reEncrypt(stored, this.#associatedData)];
    const start = await rewrappedHeader(header, this.#associatedData, reEncrypt);
    return [start, stored.subarray(header.bytes.length)];
  }

  sealStream(input: SealStreamInput): AsyncGenerator<Bytes, void, undefined> {
    refuseVersion(input);
    const source = streamSource(input.plaintext, 'plaintext');
    return this.#streamed(source, this.#sealed(source));
  }

  openStream(input: OpenStreamInput): AsyncGenerator<Bytes, void, undefined> {
    const source = streamSource(input.ciphertext, 'ciphertext');
    return this.#streamed(source, flattened(this.#opened(source)));
  }

  async *#streamed(
    source: ByteSource,
    pieces: AsyncIterable<Buffer>,
  ): AsyncGenerator<Bytes, void, undefined> {
    const { signal } = this.#options;
    try {
      for await (const piece of pieces) {
        if (signal?.aborted) throw cancelled(signal, 'unknown');
        yield piece;
      }
    } finally {
      await source.close();
    }
  }

  async *#sealed(plaintext: ByteSource): AsyncGenerator<Buffer> {
    // Reads first, because an unused data key would stay in `keys outstanding`.
    await plaintext.peek(1);
    const dataKey = await this.#keys.generate(this.#scope, this.#options);
    try {
      yield* sealEnvelope(dataKey, this.#associatedData, plaintext);
    } finally {
      dataKey.plaintext.fill(0);
    }
  }

  async *#opened(ciphertext: ByteSource): AsyncGenerator<Batch> {
    const { settings } = this.#keys;
    try {
      yield* openCiphertext(ciphertext, this.#associatedData, settings, async (wrapped, bound, holds) => {
        const { plaintext, version } = isSalted(holds)
          ? await this.#keys.unwrap(this.#scope, holds, wrapped, this.#options)
          : await this.#keys.decrypt(this.#scope, wrapped, bound, this.#options);
        this.#version = version;
        if (holds === 'value' && isWrappingAssociatedData(bound)) refuseDataKey(plaintext);
        return plaintext;
      });
    } catch (error) {
      throw this.#asRejection('open', error);
    }
  }

  #asRejection(verb: string, cause: unknown): unknown {
    if (!(cause instanceof EnvelopeError)) return cause;
    return new LastmileError('CIPHERTEXT_REJECTED', `cannot ${verb} the ciphertext: ${explain(cause)}`, {
      code: 'INVALID_ARGUMENT',
      performed: this.#version === 0 ? 'no' : 'yes',
      cause,
    });
  }
}

/** The check of unknown fields lets `version` pass beside `plaintext`, because the two may be a spread result. */
function refuseVersion(input: SealInput | SealStreamInput): void {
  if (Reflect.get(input, 'version') === undefined) return;
  if ('log' in input || 'ciphertext' in input) return;
  if (openedPlaintexts.has(Object(input.plaintext))) return;
  throw invalidRequest('`seal` does not know the field `version`: it always uses the active key version');
}

function explain(error: EnvelopeError): string {
  if (error instanceof AesV3Error) {
    return `${error.message}. If you stored such envelopes, convert them with ${lastmile`re-encrypt --new-data-key --allow-aes-envelope-v3`}, and read them meanwhile with \`allowAesEnvelopeV3: true\``;
  }
  if (error instanceof RewrapError) {
    return `${error.message}: replace its data key with ${lastmile`re-encrypt --new-data-key`}`;
  }
  return error.message;
}

/** Whoever can write to the database could store an envelope's wrapped key as a value. @throws EnvelopeError */
function refuseDataKey(plaintext: Uint8Array): void {
  if (plaintext.length !== DATA_KEY_BYTES) return;
  plaintext.fill(0);
  throw new EnvelopeError('it may be the data key of an envelope; if it is a value, call `decrypt`');
}

function streamSource(stream: AsyncIterable<unknown>, name: string): ByteSource {
  if (!(Symbol.asyncIterator in Object(stream))) {
    throw invalidRequest(`\`${name}\` must be a stream or another async iterable`);
  }
  return new ByteSource(checkedChunks(stream, name));
}

async function* checkedChunks(stream: AsyncIterable<unknown>, name: string): AsyncGenerator<Uint8Array> {
  for await (const chunk of stream) yield checkedBytes(chunk, name);
}
