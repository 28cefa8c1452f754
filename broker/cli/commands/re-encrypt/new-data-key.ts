/** Encrypts the plaintext of an envelope or a direct ciphertext again, as an envelope with a new data key. */

import { buffer as toBuffer } from 'node:stream/consumers';
import { ByteSource } from '../../../client/envelope/byte-source.ts';
import { type EnvelopeHeader, openEnvelope, sealEnvelope } from '../../../client/envelope/envelope.ts';
import { EnvelopeError } from '../../../client/envelope/frames.ts';
import { isGuessLimited } from '../../../client/envelope/guess-limit.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { followUp, generateEnvelopeKey } from '../../input/data-key.ts';
import { freedOnceWritten } from '../../input/files.ts';
import { callWithApproval } from '../../input/request-options.ts';
import { ignoreRejection } from './re-encrypt-context.ts';
import type { ReEncryptRun, StoredInput } from './re-encrypt-run.ts';

/** One replacement. The plaintext passes through memory a frame at a time. */
export class NewDataKey {
  readonly #run: ReEncryptRun;
  readonly #item: string;
  readonly #input: StoredInput;
  /** The request that decrypted the old ciphertext or wrapped key. */
  #opened: (StoredInput & { readonly addEncryptionContext: boolean }) | undefined;
  #made: { readonly wrapped: Uint8Array; readonly version: number } | undefined;

  /** @param item names the file or record, so that each gets its own request ids */
  constructor(run: ReEncryptRun, item: string, input: StoredInput) {
    this.#run = run;
    this.#item = item;
    this.#input = input;
  }

  /** Yields the new envelope. @param frames the old envelope after its header */
  async *fromEnvelope(header: EnvelopeHeader, frames: ByteSource): AsyncGenerator<Buffer> {
    // The broker would refuse the discard, after the decryption had used one of the attempts.
    if (isGuessLimited(header.wrapped)) {
      throw new EnvelopeError('its key has `maxDecryptions`: decrypt it and encrypt it again');
    }
    const plaintext = openEnvelope(header, this.#input.associatedData, frames, (ciphertext, associatedData) =>
      this.#decrypt({ ...this.#input, ciphertext, associatedData }),
    );
    try {
      yield* this.#seal(new ByteSource(freedOnceWritten(plaintext)), header);
    } finally {
      await plaintext.return(undefined);
    }
  }

  async fromDirect(): Promise<Buffer> {
    const plaintext = await this.#decrypt(this.#input);
    return await toBuffer(this.#seal(ByteSource.of(plaintext))).finally(() => plaintext.fill(0));
  }

  /** The new wrapped key. Read it once the new envelope is complete. */
  get made(): { readonly wrapped: Uint8Array; readonly version: number } {
    if (this.#made === undefined) throw new Error('the new envelope is not written yet');
    return this.#made;
  }

  /**
   * Removes the old ciphertext from `keys outstanding`. Call it as late as possible before the old one is overwritten,
   * so that a failure leaves it counted.
   */
  async discardOld(): Promise<void> {
    const { context, client, flags } = this.#run;
    const opened = this.#opened;
    if (opened === undefined || this.#made === undefined) {
      throw new Error('the new envelope is not written yet');
    }
    const discarded = callWithApproval(context, flags, (options) =>
      client.reEncrypt({ ...opened, discard: true }, followUp(options, `discard\0${this.#item}`)),
    );
    await discarded.catch((error: unknown) => {
      // A raw ciphertext was never counted. Its discard only shows that the decryption was part of a rewrap.
      if (opened.raw === undefined || !(error instanceof LastmileError)) throw error;
      return this.#run.warnOnce(
        `the broker did not record that a raw ciphertext is replaced (${error.reason}), so destroying its key version may need --accept-reads`,
      );
    });
  }

  async #decrypt(input: StoredInput): Promise<Uint8Array> {
    const { context, client, flags } = this.#run;
    const send = (step: string, fields: Partial<StoredInput>) =>
      callWithApproval(context, flags, (options) =>
        client.decrypt({ ...input, ...fields }, followUp(options, `${step}\0${this.#item}`)),
      );
    const mayLackContext = flags.addContext === true && input.raw === undefined;
    const unbound = mayLackContext
      ? await send('decrypt without context', { encryptionContext: {} }).catch(ignoreRejection)
      : undefined;
    const { plaintext } = unbound ?? (await send('decrypt', input.raw ? { encryptionContext: {} } : {}));
    this.#opened = { ...input, addEncryptionContext: unbound !== undefined };
    return plaintext;
  }

  async *#seal(plaintext: ByteSource, old?: EnvelopeHeader): AsyncGenerator<Buffer> {
    const { context, client, flags, versions } = this.#run;
    const { ciphertext: _old, raw: _raw, ...input } = this.#input;
    // Reads first, because an unused data key would stay in `keys outstanding`.
    await plaintext.peek(1);
    const dataKey = await callWithApproval(
      context,
      flags,
      (options) => generateEnvelopeKey(client, versions, input, options, this.#run.aesVersionAfter(old)),
      { generatesSecret: true },
    );
    try {
      yield* sealEnvelope(dataKey, input.associatedData, plaintext);
    } finally {
      dataKey.plaintext.fill(0);
    }
    this.#made = { wrapped: dataKey.wrapped, version: dataKey.version };
  }
}
