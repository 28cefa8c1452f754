/** Verifies each signature before it is returned, because a faulty signature can leak the private key. */

import { randomInt } from 'node:crypto';
import type { Algorithm, SignatureAlgorithm } from '../../../hsm-adapters/algorithms.ts';
import type { DigestedContent } from '../../audit/entry/entry.ts';
import type { SignatureVerifier } from '../../common/crypto/signature-verifier.ts';
import { VerifierError } from '../../common/crypto/verifier-error.ts';
import type { VerifyInput } from '../../common/crypto/verify-input.ts';
import { Failure } from '../../common/errors/failure.ts';
import { FACTS, normaliseEcdsa, sha256Text } from '../../keys/algorithms.ts';
import type { Performed } from '../../proto/reasons.ts';
import type { KeyPermitted } from '../use.ts';

/** A key with `verify: sampled` has one in this many signatures verified. */
const SAMPLED_ONE_IN = 64;

export class SignatureCheck {
  readonly #verifier: SignatureVerifier;
  readonly #isSampled: () => boolean;

  /** @param isSampled decides whether to verify a signature of a `verify: sampled` key. It must be unpredictable. */
  constructor(verifier: SignatureVerifier, isSampled = () => randomInt(SAMPLED_ONE_IN) === 0) {
    this.#verifier = verifier;
    this.#isSampled = isSampled;
  }

  /** Returns a finding if the token's signature is invalid. @throws Failure if the verifier is unavailable */
  async findFault(
    { version, jose }: Pick<KeyPermitted, 'version' | 'jose'>,
    data: Uint8Array,
    signature: Uint8Array,
    tokenSerial: string,
  ): Promise<string | undefined> {
    const { curve } = FACTS[jose];
    let isValid = curve === undefined || signature.length === 2 * curve.bytes;
    if (isValid && (version.verify === 'always' || (version.verify === 'sampled' && this.#isSampled()))) {
      const object = version.objects.find((candidate) => candidate.tokenSerial === tokenSerial);
      const asked = verifierInput(jose, data);
      try {
        isValid =
          object !== undefined &&
          (await this.#verifier.verify({
            algorithm: jose as SignatureAlgorithm,
            publicKey: object.publicKey,
            content: asked.content,
            data: asked.data,
            signature,
          }));
      } catch (error) {
        // The key was used, but an unverified signature is not returned.
        if (error instanceof VerifierError) throw verifierFailure(error, 'yes');
        throw error;
      }
    }
    return isValid ? undefined : `a signature of ${version.id} does not verify`;
  }
}

/** Returns what to verify for `data`, a result of `signingInput`: a digest, unless the algorithm signs whole messages. */
export function verifierInput(jose: Algorithm, data: Uint8Array): Pick<VerifyInput, 'content' | 'data'> {
  return { content: FACTS[jose].hash === undefined ? 'message' : 'digest', data };
}

export function verifierFailure(error: VerifierError, performed: Performed): Failure {
  return error.reason === 'queue-full'
    ? new Failure('BUSY', 'too many signatures wait to be verified', { performed, cause: error })
    : new Failure('INTERNAL', 'internal error', { performed, cause: error });
}

/** ECDSA signatures are normalised, so that both valid forms have the same digest in the audit entry. */
export function describeSignature(jose: Algorithm, signature: Uint8Array): DigestedContent {
  const { curve } = FACTS[jose];
  const normalised = curve === undefined ? signature : normaliseEcdsa(signature, curve);
  return { kind: 'signature', bytes: signature.length, sha256: sha256Text(normalised) };
}
