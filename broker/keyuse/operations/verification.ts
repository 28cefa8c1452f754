/** Verifies signatures in the broker with the public key. No token is used, and only refusals are audited. */

import {
  type Algorithm,
  CURVE_FACTS,
  type KeySpec,
  ML_DSA_FACTS,
  type SignatureAlgorithm,
} from '../../../hsm-adapters/algorithms.ts';
import type { SignatureVerifier } from '../../common/crypto/signature-verifier.ts';
import { VerifierError } from '../../common/crypto/verifier-error.ts';
import type { Caller } from '../../identity/caller.ts';
import { ecdsaFromDer, FACTS } from '../../keys/algorithms.ts';
import { distinctPublicKeys } from '../../keys/public-keys.ts';
import type { Call } from '../idempotency/call.ts';
import { signingInput, textProblem, validated } from '../request-validation.ts';
import type { OperationParts, Verdict } from '../steps/operation.ts';
import { type KeyPermitted, Refused } from '../use.ts';
import { verifierFailure, verifierInput } from './signature-check.ts';
import { anyDigestRecheck, assertContentFits, signedContentProblem } from './signed-content.ts';
import type { SignRequest } from './signing.ts';
import { VerificationQuota } from './verification-quota.ts';

/** The longest supported signature, ML-DSA-87, has 4627 bytes. */
const MAX_SIGNATURE_BYTES = 5120;
const ED25519_SIGNATURE_BYTES = 64;
/** DER adds up to this much to r‖s, and saves as much only with a negligible probability. */
const DER_OVERHEAD_BYTES = 9;

interface VerifyRequest extends SignRequest {
  readonly signature: Uint8Array;
}

export class Verification {
  readonly #parts: OperationParts;
  readonly #verifier: SignatureVerifier;
  readonly #quota = new VerificationQuota();

  constructor(parts: OperationParts, verifier: SignatureVerifier) {
    this.#parts = parts;
    this.#verifier = verifier;
  }

  verify(caller: Caller, call: Call, request: VerifyRequest): Promise<Verdict> {
    const parts = this.#parts;
    const { content } = request;
    const inputs = new Map<Algorithm, Uint8Array>();
    return parts.useKey(caller, call, {
      intent: {
        operation: 'verify',
        request,
        content: content?.kind ?? 'none',
        bytes: content?.bytes.length ?? 0,
        isContentCurrent: anyDigestRecheck(parts, caller, request),
      },
      problem: () => signatureProblem(request) ?? signedContentProblem(parts, caller, request),
      assertFits: (permitted) => assertContentFits(parts, permitted, request),
      hasSizeOf: ({ spec }) => isSignatureSize(request.signature.length, spec),
      isValid: (permitted) => this.#isValid(permitted, request, inputs),
    });
  }

  /** @param inputs keeps the message's digests, so that a search does not hash it again for each version */
  async #isValid(
    use: KeyPermitted,
    request: VerifyRequest,
    inputs: Map<Algorithm, Uint8Array>,
  ): Promise<boolean> {
    const { version, jose } = use;
    const content = validated(request.content);
    const { curve } = FACTS[jose];
    const signature =
      request.der && curve !== undefined ? ecdsaFromDer(request.signature, curve.bytes) : request.signature;
    if (signature === undefined) return false;
    const input = inputs.getOrInsertComputed(jose, () => signingInput(content, jose));
    const query = verifierInput(jose, input);
    const algorithm = jose as SignatureAlgorithm;
    const leave = this.#quota.admit(use, query.data.length);
    try {
      for (const publicKey of distinctPublicKeys(version)) {
        if (await this.#verifier.verify({ algorithm, publicKey, ...query, signature })) return true;
      }
      return false;
    } catch (error) {
      if (error instanceof VerifierError) throw new Refused(use, verifierFailure(error, 'no'));
      throw error;
    } finally {
      leave();
    }
  }
}

function isSignatureSize(bytes: number, spec: KeySpec): boolean {
  switch (spec.type) {
    case 'ec':
      return Math.abs(bytes - 2 * CURVE_FACTS[spec.curve].bytes) <= DER_OVERHEAD_BYTES;
    case 'ed25519':
      return bytes === ED25519_SIGNATURE_BYTES;
    case 'ml-dsa':
      return bytes === ML_DSA_FACTS[spec.set].signatureBytes;
    case 'rsa':
      return bytes === Math.ceil(spec.modulusBits / 8);
    default:
      return false;
  }
}

function signatureProblem({ signature }: VerifyRequest): string | undefined {
  if (signature.length > 0 && signature.length <= MAX_SIGNATURE_BYTES) {
    return textProblem('signature', signature);
  }
  return `signature must be 1 to ${MAX_SIGNATURE_BYTES} bytes`;
}
