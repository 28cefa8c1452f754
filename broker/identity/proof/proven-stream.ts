/** Verifies a SignStream opened with a proof. Each message is signed and accepted only once and in order. */

import type { KeyObject } from 'node:crypto';
import { Failure } from '../../common/errors/failure.ts';
import { codec } from '../../proto/codec.ts';
import { verifyWithKey } from '../../proto/key-signature.ts';
import { SEQUENCE_BYTES, STREAM_PROOF_LIFETIME_MS, streamSigningInput } from '../../proto/proof-format.ts';
import { invalid } from './read-proof.ts';

const { encode, decode } = codec<{ proof: Buffer }, { proof: Buffer }>('lastmile.v1.SignStreamRequest');

export class ProvenStream {
  /** Milliseconds since the epoch. */
  readonly endsAt: number;
  readonly #jti: string;
  #next = 0n;
  #isBroken = false;

  constructor(jti: string, now: number) {
    this.#jti = jti;
    this.endsAt = now + STREAM_PROOF_LIFETIME_MS;
  }

  /** After one failure, all later messages are rejected. @throws Failure PROOF_* */
  accept(payload: Uint8Array, key: KeyObject, now: number): void {
    if (now >= this.endsAt)
      throw new Failure(
        'PROOF_EXPIRED',
        `a stream with a proof accepts messages for ${STREAM_PROOF_LIFETIME_MS / 1000} s: open another`,
      );
    if (this.#isBroken)
      throw new Failure('PROOF_MISMATCH', 'an earlier message of this stream was refused: open another');
    this.#isBroken = true;
    const { message, proof } = split(payload);
    const sequence = proof.readBigUInt64BE();
    if (!verifyWithKey(key, streamSigningInput(this.#jti, sequence, message), proof.subarray(SEQUENCE_BYTES)))
      throw invalid('of this message is not a signature over this stream, its sequence number and its bytes');
    if (sequence !== this.#next)
      throw new Failure(
        sequence < this.#next ? 'PROOF_REPLAYED' : 'PROOF_MISMATCH',
        `received message ${sequence} of the stream, but expected message ${this.#next}`,
      );
    this.#next += 1n;
    this.#isBroken = false;
  }
}

/** Every byte is either signed or in the trailing `proof`, so no unsigned field can be added for a decoder. */
function split(payload: Uint8Array): { readonly message: Uint8Array; readonly proof: Buffer } {
  let proof: Buffer;
  try {
    ({ proof } = decode(payload));
  } catch (cause) {
    throw invalid('of this message cannot be read', cause);
  }
  if (proof.length === 0)
    throw new Failure(
      'PROOF_MISSING',
      'the stream was opened with a proof: each message needs the field `proof`',
    );
  const field = encode({ proof });
  if (proof.length <= SEQUENCE_BYTES || !field.equals(payload.subarray(-field.length)))
    throw invalid('of a message must be its last field: a sequence number of 8 bytes, then the signature');
  return { message: payload.subarray(0, -field.length), proof };
}
