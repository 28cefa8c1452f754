/** Generates random bytes by combining the token's RNG with the process's CSPRNG. */

import crypto from 'node:crypto';
import type { Cryptoki, SessionHandle } from '../cryptoki/cryptoki.ts';

/** The token's RNG returned zeros or repeated its output. It must not generate further IVs. */
export class RandomBroken extends Error {
  override readonly name = 'RandomBroken';
}

const DRAW_BYTES = 16;
const ZEROS = Buffer.alloc(DRAW_BYTES);

/**
 * XORs two generators, so the result is as good as the better one (NIST SP 800-38D, section 8.2.2, for IVs). Token
 * draws have at least 16 bytes, so zeros or a repeat mean a broken RNG or a restored VM snapshot, not chance.
 */
export class TokenRandom {
  readonly #cryptoki: Cryptoki;
  readonly #last: Buffer = Buffer.alloc(DRAW_BYTES);

  constructor(cryptoki: Cryptoki) {
    this.#cryptoki = cryptoki;
  }

  /** Throws `RandomBroken`, or `CkrError` if C_GenerateRandom fails. */
  draw(session: SessionHandle, bytes: number): Buffer {
    const drawn = Buffer.alloc(Math.max(bytes, DRAW_BYTES));
    this.#cryptoki.random(session, drawn);
    return this.#mix(drawn, bytes);
  }

  /** Like `draw`, but calls a remote module on a pool thread, and then passes errors to `failed`. */
  drawThen(
    session: SessionHandle,
    bytes: number,
    use: (random: Buffer) => void,
    failed: (error: unknown) => void,
  ): void {
    if (!this.#cryptoki.isRemote) {
      use(this.draw(session, bytes));
      return;
    }
    const drawn = Buffer.alloc(Math.max(bytes, DRAW_BYTES));
    this.#cryptoki.randomOffThread(session, drawn, (error) => {
      let mixed: Buffer;
      try {
        if (error !== undefined) throw error;
        mixed = this.#mix(drawn, bytes);
      } catch (cause) {
        failed(cause);
        return;
      }
      use(mixed);
    });
  }

  #mix(drawn: Buffer, bytes: number): Buffer {
    const head = drawn.subarray(0, DRAW_BYTES);
    if (head.equals(this.#last) || head.equals(ZEROS)) {
      throw new RandomBroken('the token’s random number generator returned zeros or the same bytes twice');
    }
    head.copy(this.#last);
    const mixed = crypto.randomBytes(bytes);
    for (let at = 0; at < bytes; at += 1) mixed[at]! ^= drawn[at]!;
    drawn.fill(0, DRAW_BYTES);
    return mixed;
  }
}
