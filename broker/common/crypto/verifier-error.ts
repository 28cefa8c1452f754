/**
 * The reasons why a verification could not complete. An invalid signature is not an error: it yields `false`. After an
 * error the signature's validity is unknown, and the caller must withhold it.
 *
 * - `key-rejected`: the public key is malformed, too weak, or does not match the algorithm.
 * - `unsupported`: the algorithm cannot verify a digest (Ed25519 and ML-DSA).
 * - `queue-full`: the queue is at its limit, and the request was not added.
 * - `thread-lost`: the verifier thread died, threw on this request, or sent a malformed response.
 * - `closed`: the verifier was closed.
 */
export type VerifierErrorReason = 'key-rejected' | 'unsupported' | 'queue-full' | 'thread-lost' | 'closed';

export class VerifierError extends Error {
  override readonly name = 'VerifierError';
  readonly reason: VerifierErrorReason;

  constructor(reason: VerifierErrorReason, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.reason = reason;
  }
}
