/** What the SDK and the broker must agree on about end-to-end proofs: see broker/identity/proof/README.md. */

import { hash } from './hash.ts';

export const PROOF_TYPE = 'dpop+jwt';

/** A stream that was opened with a proof takes messages for so long: no gateway can hold one back for longer. */
export const PROVEN_STREAM_MS = 120_000;

/** The sequence number, big-endian, with which `SignStreamRequest.proof` begins. */
export const SEQUENCE_BYTES = 8;

/** The methods whose `plaintext` is sealed when the proof has the claim `seal`. */
export const SEALED_PATHS: ReadonlySet<string> = new Set([
  '/lastmile.v1.KeyUse/Decrypt',
  '/lastmile.v1.KeyUse/GenerateDataKey',
]);

/** SHA-256, base64url: the form of `ath` and `rqh`. */
export function proofDigest(content: string | Uint8Array): string {
  return hash('sha256', content, 'base64url');
}

/** What one message of a stream signs. `jti`: of the proof that opened the stream. `message`: its bytes without `proof`. */
export function streamSigningInput(jti: string, sequence: bigint, message: Uint8Array): Buffer {
  return Buffer.from(`lastmile-stream-v1\n${jti}\n${sequence}\n${proofDigest(message)}`);
}
