/** Verifies signatures in the broker with the public key. No token is used, and only refusals are audited. */

import type { SignatureAlgorithm } from '../../../hsm-adapters/algorithms.ts';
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
      isValid: (permitted) => this.#isValid(permitted, request),
    });
  }

  async #isValid(use: KeyPermitted, request: VerifyRequest): Promise<boolean> {
    const { version, jose } = use;
    const content = validated(request.content);
    const { curve } = FACTS[jose];
    const signature =
      request.der && curve !== undefined ? ecdsaFromDer(request.signature, curve.bytes) : request.signature;
    if (signature === undefined) return false;
    const query = verifierInput(jose, signingInput(content, jose));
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

function signatureProblem({ signature }: VerifyRequest): string | undefined {
  if (signature.length > 0 && signature.length <= MAX_SIGNATURE_BYTES) {
    return textProblem('signature', signature);
  }
  return `signature must be 1 to ${MAX_SIGNATURE_BYTES} bytes`;
}
