/** Defines the proof format that the SDK and the broker share. See docs/reference/credentials-and-proofs.md. */

import { hash } from 'node:crypto';

export const PROOF_TYPE = 'dpop+jwt';

/** How long a stream opened with a proof accepts messages. This limits how long a gateway can delay one. */
export const STREAM_PROOF_LIFETIME_MS = 120_000;

/** Length of the big-endian sequence number at the start of `SignStreamRequest.proof`. */
export const SEQUENCE_BYTES = 8;

/** The methods whose `plaintext` is encrypted to the caller if the proof has a `seal` claim. */
export const SEALED_PATHS: ReadonlySet<string> = new Set([
  '/lastmile.v1.KeyUse/Decrypt',
  '/lastmile.v1.KeyUse/GenerateDataKey',
]);

/** Returns the base64url SHA-256, as used in the `ath` and `rqh` claims. */
export function proofDigest(content: string | Uint8Array): string {
  return hash('sha256', content, 'base64url');
}

/** `jti` is that of the proof that opened the stream. `message` is encoded without its `proof` field. */
export function streamSigningInput(jti: string, sequence: bigint, message: Uint8Array): Buffer {
  return Buffer.from(`lastmile-stream-v1\n${jti}\n${sequence}\n${proofDigest(message)}`);
}
