/**
 * The broker's own look at a signature before it is released: a token that returned one that does not verify has returned
 * wrong bytes, and a faulty signature can give the key away.
 */

import { randomInt } from 'node:crypto';
import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { Algorithm, SignatureAlgorithm } from '../../../hsm-adapters/algorithms.ts';
import type { DigestedContent } from '../../audit/entry/entry.ts';
import type { SignatureVerifier } from '../../common/crypto/signature-verifier.ts';
import { VerifierError } from '../../common/crypto/verifier-error.ts';
import { Failure } from '../../common/errors/failure.ts';
import { FACTS, normaliseEcdsa, sha256Text } from '../../keys/algorithms.ts';
import type { Performed } from '../../proto/reasons.ts';
import type { Content } from '../request-form.ts';
import type { KeyPermitted } from '../use.ts';

/** One in so many results of a key with `verify: sampled`. */
const SAMPLED_ONE_IN = 64;
/** A message up to this is hashed again by the verifier rather than verified by its digest. */
const MAX_COPIED_BYTES = 64 * 1024;

export class SignatureCheck {
  readonly #verifier: SignatureVerifier;
  readonly #isSampled: () => boolean;

  /** @param isSampled whether this signature of a key with `verify: sampled` is looked at: unpredictable */
  constructor(verifier: SignatureVerifier, isSampled = () => randomInt(SAMPLED_ONE_IN) === 0) {
    this.#verifier = verifier;
    this.#isSampled = isSampled;
  }

  /** What is wrong with a signature that a token made just now. @throws Failure when there is no verdict */
  async findingIn(
    { version, jose }: Pick<KeyPermitted, 'version' | 'jose'>,
    content: Content,
    data: Uint8Array,
    signature: Uint8Array,
    token: TokenAdapter,
  ): Promise<string | undefined> {
    const { curve } = FACTS[jose];
    let isValid = curve === undefined || signature.length === 2 * curve.bytes;
    if (isValid && (version.verify === 'always' || (version.verify === 'sampled' && this.#isSampled()))) {
      const object = version.objects.find((candidate) => candidate.tokenSerial === token.info?.serial);
      const asked = verifiable(jose, content, data);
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
        // Without a verdict there is no release; the key was used.
        if (error instanceof VerifierError) throw verifierFailure(error, 'yes');
        throw error;
      }
    }
    return isValid ? undefined : `a signature of ${version.id} does not verify`;
  }
}

/**
 * What the verifier is asked about: the message while it is short, as ECDSA over a digest takes two to three times as
 * long to verify; the digest where the message would have to be copied and hashed again.
 */
export function verifiable(
  jose: Algorithm,
  { kind, bytes }: Content,
  digest: Uint8Array,
): { readonly content: 'message' | 'digest'; readonly data: Uint8Array } {
  const { hash, curve } = FACTS[jose];
  const isMessage =
    kind === 'message' && (hash === undefined || (curve !== undefined && bytes.length <= MAX_COPIED_BYTES));
  return isMessage ? { content: 'message', data: bytes } : { content: 'digest', data: digest };
}

/** What a caller is told when there is no verdict. */
export function verifierFailure(error: VerifierError, performed: Performed): Failure {
  return error.reason === 'queue-full'
    ? new Failure('BUSY', 'too many signatures wait to be verified', { performed, cause: error })
    : new Failure('INTERNAL', 'internal error', { performed, cause: error });
}

/** As its entry says it: of the two forms that an ECDSA signature has, always the same. */
export function describeSignature(jose: Algorithm, signature: Uint8Array): DigestedContent {
  const { curve } = FACTS[jose];
  const normalised = curve === undefined ? signature : normaliseEcdsa(signature, curve);
  return { kind: 'signature', bytes: signature.length, sha256: sha256Text(normalised) };
}
