/** Assembles the key use operations, which share one pipeline and are idempotent by request id. */

import type { SignatureVerifier } from '../../common/crypto/signature-verifier.ts';
import { Standing, type StandingOptions } from '../../identity/standing.ts';
import type { EncryptionCounter } from '../../keys/gcm-uses.ts';
import { Answers } from '../../keyuse/idempotency/answers.ts';
import type { RequestMemory } from '../../keyuse/idempotency/request-use.ts';
import { Encryption } from '../../keyuse/operations/encryption.ts';
import { Foresight } from '../../keyuse/operations/foresight.ts';
import { KeyLookup } from '../../keyuse/operations/key-lookup.ts';
import { KeyWatch, type KeyWatchOptions } from '../../keyuse/operations/key-watch.ts';
import { MessageAuthentication } from '../../keyuse/operations/message-authentication.ts';
import { OwnSigning } from '../../keyuse/operations/own-signing.ts';
import { RandomBytes } from '../../keyuse/operations/random.ts';
import { SignatureCheck } from '../../keyuse/operations/signature-check.ts';
import { Signing } from '../../keyuse/operations/signing.ts';
import { type OnIssued, TypedSigning } from '../../keyuse/operations/typed-signing.ts';
import { Verification } from '../../keyuse/operations/verification.ts';
import { Steps, type StepsOptions } from '../../keyuse/steps.ts';
import { type Once, onceFor } from './once.ts';

export interface KeyUseOptions
  extends Omit<StepsOptions, 'standing'>,
    Pick<StandingOptions, 'administrators'>,
    Pick<KeyWatchOptions, 'rotations'> {
  readonly verifier: SignatureVerifier;
  readonly encryptions: EncryptionCounter;
  readonly onIssued: OnIssued;
  /** The durable idempotency records, and the secret for request digests. */
  readonly requests: RequestMemory;
  /**
   * Decides whether to verify a signature from a key with `verify: sampled`. Defaults to an unpredictable one in 64.
   */
  readonly isSampled?: (() => boolean) | undefined;
}

export class KeyUse {
  readonly standing: Standing;
  readonly signing: Signing;
  readonly typedSigning: TypedSigning;
  readonly ownSigning: OwnSigning;
  readonly verification: Verification;
  readonly encryption: Encryption;
  readonly macs: MessageAuthentication;
  readonly random: RandomBytes;
  readonly lookup: KeyLookup;
  readonly watch: KeyWatch;
  readonly foresight: Foresight;
  /** Returns the idempotency wrapper for the named method. */
  readonly once: (method: string) => Once;
  readonly #responseCache: Answers;

  constructor(options: KeyUseOptions) {
    const { catalog, clock, policy, requests, consumption, verifier } = options;
    this.standing = new Standing(options);
    const steps = new Steps({ ...options, standing: this.standing });
    const check = new SignatureCheck(verifier, options.isSampled);
    this.signing = new Signing(steps, check);
    this.typedSigning = new TypedSigning(steps, check, this.standing, policy, options.onIssued);
    this.ownSigning = new OwnSigning(options, check);
    this.verification = new Verification(steps, verifier, consumption);
    this.encryption = new Encryption(steps, options.encryptions);
    this.macs = new MessageAuthentication(steps);
    this.random = new RandomBytes(steps);
    this.lookup = new KeyLookup(steps, policy, catalog, options.consumers);
    this.watch = new KeyWatch({ ...options, steps });
    this.foresight = new Foresight(steps, policy, consumption);
    this.#responseCache = new Answers({
      requests,
      now: () => clock.now(),
      refuse: (caller, call, method, failure) => this.standing.refuse(caller, call, method, failure),
    });
    this.once = onceFor(this.#responseCache, requests.secret);
  }

  close(): void {
    this.#responseCache.close();
  }
}
