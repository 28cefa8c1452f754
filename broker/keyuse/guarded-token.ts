/** Wraps a token so that operations cannot skip the reservation or the last-moment checks. */

import {
  AdapterError,
  type DecryptOperation,
  type EncryptResult,
  MessageTooLong,
  type ObjectRef,
  type OperationContext,
  type SignOperation,
  type TokenAdapter,
  withPerformed,
} from '../../hsm-adapters/adapter.ts';
import { profileOf } from '../../hsm-adapters/profiles/token-profile.ts';
import type { DigestedContent } from '../audit/entry/entry.ts';
import type { KeyVersion } from '../keys/key-catalog.ts';

/**
 * The token as an operation sees it during one attempt. It enforces two invariants for every operation:
 * - No key operation is sent until its reservation for exactly this content is durable.
 * - The use is rechecked before every send, in the same turn of the event loop.
 */
export class GuardedToken {
  /** Tests the attempt's key with the broker's own ciphertext. Call it only to decide on a quarantine. */
  readonly decryptsCanary: () => Promise<boolean>;
  readonly #token: TokenAdapter;
  readonly #recheck: (hasUsedKey: boolean) => void;
  readonly #reserve: (contentSha256: () => Uint8Array) => Promise<void> | undefined;
  readonly #isForKey: boolean;
  readonly #sent: OperationContext['sent'];
  #content: DigestedContent | undefined;
  #contentSha256: (() => Uint8Array) | undefined;
  #isReserved = false;
  /** Resolves when the reservation is durable. Undefined if there was nothing to write. */
  #reservation: Promise<void> | undefined;
  #keyCalls = 0;
  #hasDrawn = false;

  /**
   * `recheck` throws to end the attempt, and gets true if a key operation was already sent. `reserve` durably reserves
   * the content, and throws or rejects if it is not allowed. `isForKey` is false for random bytes.
   */
  constructor(
    token: TokenAdapter,
    recheck: (hasUsedKey: boolean) => void,
    reserve: (contentSha256: () => Uint8Array) => Promise<void> | undefined,
    isForKey: boolean,
    decryptsCanary: () => Promise<boolean>,
    sent?: OperationContext['sent'],
  ) {
    this.#sent = sent;
    this.decryptsCanary = decryptsCanary;
    this.#isForKey = isForKey;
    this.#token = token;
    this.#recheck = recheck;
    this.#reserve = reserve;
  }

  /** Returns the public key of the version's object on this token. @throws Error if it has none here, which is a bug */
  publicKeyOf({ objects }: KeyVersion): Uint8Array {
    const object = objects.find(({ tokenSerial }) => tokenSerial === this.#token.info?.serial);
    if (object === undefined) throw new Error('the chosen token does not have the key version');
    return object.publicKey;
  }

  /** The token's name in lastmile.yaml. */
  get name(): string {
    return this.#token.name;
  }

  /** The audit description of the content built in this attempt. Undefined if the caller supplied the content. */
  get content(): DigestedContent | undefined {
    return this.#content;
  }

  /** True once a key operation has been sent, after which the key may have been used. */
  get hasUsedKey(): boolean {
    return this.#keyCalls > 0;
  }

  /** The key operations that have been sent, without their repeats. */
  get keyCalls(): number {
    return this.#keyCalls;
  }

  /** True once the token has been called, with or without the key. */
  get hasSent(): boolean {
    return this.hasUsedKey || this.#hasDrawn;
  }

  /** Rechecks the use, and throws if it may no longer proceed. */
  recheck(): void {
    this.#recheck(this.hasUsedKey);
  }

  /** Declares the content to reserve durably before the next key operation. Set `built` if the broker built it. */
  reserve(contentSha256: () => Uint8Array, built?: DigestedContent): void {
    if (contentSha256 === this.#contentSha256) return;
    this.#content = built;
    this.#contentSha256 = contentSha256;
    this.#isReserved = false;
  }

  /** For the check of a result, whose content another attempt of the use has reserved. */
  reserveNothing(): void {
    this.#isReserved = true;
  }

  /** @throws Error if the operation did not reserve its content, which is a bug. Its result is discarded. */
  assertReserved(): void {
    if (!this.#isReserved) throw new Error('an operation used a token before its costs were reserved');
  }

  sign(operation: SignOperation, context: OperationContext): Promise<Uint8Array> {
    return this.#useKey(() => this.#token.sign(operation, this.#repeatable(context)));
  }

  /** `countRepeat` counts one more encryption against the key, before a refused one is sent again. */
  encrypt(
    object: ObjectRef,
    plaintext: Uint8Array,
    associatedData: Uint8Array,
    context: OperationContext,
    countRepeat: () => Promise<void>,
  ): Promise<EncryptResult> {
    // Failover then moves the request to a replica that accepts it.
    const limit = profileOf(this.#token)?.maxMessageBytes ?? Number.POSITIVE_INFINITY;
    if (plaintext.length + associatedData.length > limit)
      throw new MessageTooLong({ algorithm: 'A256GCM', data: plaintext }, limit, associatedData.length);
    return this.#useKey(() =>
      this.#token.encrypt(object, plaintext, associatedData, this.#repeatable(context, countRepeat)),
    );
  }

  decrypt(operation: DecryptOperation, context: OperationContext): Promise<Uint8Array> {
    return this.#useKey(() => this.#token.decrypt(operation, this.#repeatable(context)));
  }

  /** May run before the content is known and reserved. A failure before the key is used is `performed: no`. */
  async random(bytes: number, context: OperationContext): Promise<Uint8Array> {
    const reservation = this.#isForKey ? undefined : this.ensureReserved();
    if (reservation !== undefined) await reservation;
    this.recheck();
    this.#hasDrawn = true;
    try {
      return await this.#token.random(bytes, this.#repeatable(context));
    } catch (error) {
      if (!this.#isForKey || this.hasUsedKey || !(error instanceof AdapterError)) throw error;
      throw withPerformed(error, 'no');
    }
  }

  #repeatable({ deadline, signal, trace }: OperationContext, count?: () => Promise<void>): OperationContext {
    const beforeRepeat = async (): Promise<void> => {
      await count?.();
      this.recheck();
    };
    return { deadline, signal, trace, beforeRepeat, sent: this.#sent };
  }

  /** Rechecks after the reservation, because the use can become invalid while the reservation is being written. */
  #useKey<T>(send: () => Promise<T>): Promise<T> {
    const reservation = this.ensureReserved();
    return reservation === undefined
      ? this.#recheckAndSend(send)
      : reservation.then(() => this.#recheckAndSend(send));
  }

  #recheckAndSend<T>(send: () => Promise<T>): Promise<T> {
    this.recheck();
    this.#keyCalls++;
    return send();
  }

  /** Starts the reservation if needed. Throws or rejects with Failure POLICY_DENIED, or rejects with BUSY. */
  ensureReserved(): Promise<void> | undefined {
    if (!this.#isReserved && this.#contentSha256 !== undefined) {
      this.#reservation = this.#reserve(this.#contentSha256);
      this.#isReserved = true;
    }
    this.assertReserved();
    return this.#reservation;
  }
}
