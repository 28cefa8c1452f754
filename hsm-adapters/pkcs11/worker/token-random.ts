/** Generates random bytes by combining the token's RNG with the process's CSPRNG. */

import crypto from 'node:crypto';
import type { Cryptoki, SessionHandle } from '../cryptoki/cryptoki.ts';
import { GCM_IV_BYTES } from '../cryptoki/mechanisms.ts';

/** The token's RNG returned zeros or repeated its output. It must not generate further IVs. */
export class RandomBroken extends Error {
  override readonly name = 'RandomBroken';
}

const DRAW_BYTES = 16;
const ZEROS = Buffer.alloc(DRAW_BYTES);
/** NetHSM and Cloud KMS return no more from one C_GenerateRandom. */
const MAX_BLOCK_BYTES = 1024;
const BLOCK_GROWTH = 8;

type Use = (random: Buffer) => void;
type Failed = (error: unknown) => void;

/**
 * XORs two generators, so the result is as good as the better one (NIST SP 800-38D, section 8.2.2, for IVs). Token
 * draws have at least 16 bytes, so zeros or a repeat mean a broken RNG or a restored VM snapshot, not chance.
 */
export class TokenRandom {
  readonly #cryptoki: Cryptoki;
  readonly #last: Buffer = Buffer.alloc(DRAW_BYTES);
  /** Unused IVs. Each is removed before its use, and none is ever put back or stored. */
  readonly #ivs: Buffer[] = [];
  /** The largest block that the token has returned. */
  #provenBytes = 0;
  #maxBlockBytes = MAX_BLOCK_BYTES;

  constructor(cryptoki: Cryptoki) {
    this.#cryptoki = cryptoki;
  }

  /** Throws `RandomBroken`, or `CkrError` if C_GenerateRandom fails. */
  draw(session: SessionHandle, bytes: number): Buffer {
    const drawn = Buffer.alloc(Math.max(bytes, DRAW_BYTES));
    this.#cryptoki.random(session, drawn);
    return this.#mix(drawn, bytes);
  }

  /** Like `draw`, but calls a remote module on a pool thread, and passes errors to `failed`. */
  drawThen(session: SessionHandle, bytes: number, use: Use, failed: Failed): void {
    const settle = (result: () => Buffer): void => {
      let mixed: Buffer;
      try {
        mixed = result();
      } catch (error) {
        failed(error);
        return;
      }
      use(mixed);
    };
    if (!this.#cryptoki.isRemote) {
      settle(() => this.draw(session, bytes));
      return;
    }
    const drawn = Buffer.alloc(Math.max(bytes, DRAW_BYTES));
    this.#cryptoki.randomOffThread(session, drawn, (error) =>
      error === undefined ? settle(() => this.#mix(drawn, bytes)) : failed(error),
    );
  }

  /**
   * Supplies a new AES-GCM IV. A request that finds none left fetches a block on its own session, so it never waits
   * for another's call. PKCS#11 does not report a device's limit, so blocks grow until the device refuses one.
   */
  ivThen(session: SessionHandle, use: Use, failed: Failed): void {
    const iv = this.#ivs.pop();
    if (iv !== undefined) {
      // Two runs from one VM snapshot hold the same unused IVs and CSPRNG state. The time of use separates them.
      iv.writeBigUInt64LE(iv.readBigUInt64LE() ^ process.hrtime.bigint());
      use(iv);
      return;
    }
    const proven = this.#provenBytes;
    const bytes = Math.min(BLOCK_GROWTH * proven || DRAW_BYTES, this.#maxBlockBytes);
    const keep: Use = (block) => {
      this.#provenBytes = Math.max(this.#provenBytes, block.length);
      for (let at = 0; at < block.length; at += DRAW_BYTES)
        this.#ivs.push(block.subarray(at, at + GCM_IV_BYTES));
      this.ivThen(session, use, failed);
    };
    const keepAndStopGrowing: Use = (block) => {
      this.#maxBlockBytes = this.#provenBytes;
      keep(block);
    };
    this.drawThen(session, bytes, keep, (error) => {
      if (proven === 0 || bytes <= proven || error instanceof RandomBroken) failed(error);
      else this.drawThen(session, proven, keepAndStopGrowing, failed);
    });
  }

  #mix(drawn: Buffer, bytes: number): Buffer {
    for (let at = 0; at + DRAW_BYTES <= drawn.length; at += DRAW_BYTES) {
      const part = drawn.subarray(at, at + DRAW_BYTES);
      if (part.equals(this.#last) || part.equals(ZEROS) || drawn.indexOf(part) < at) {
        this.#ivs.length = 0;
        throw new RandomBroken('the token’s random number generator returned zeros or the same bytes twice');
      }
    }
    drawn.copy(this.#last);
    const mixed = crypto.randomBytes(bytes);
    for (let at = 0; at < bytes; at += 1) mixed[at]! ^= drawn[at]!;
    drawn.fill(0);
    return mixed;
  }
}
