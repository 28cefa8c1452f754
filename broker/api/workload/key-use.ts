/** Assembles the key use operations, which share one pipeline and are idempotent by request id. */

import type { SignatureVerifier } from '../../common/crypto/signature-verifier.ts';
import { CallerValidator, type CallerValidatorOptions } from '../../identity/caller-validator.ts';
import type { PlannedCertificate } from '../../identity/x509/needs-origin.ts';
import type { EncryptionCounter } from '../../keys/gcm-limits.ts';
import { KnownAnswers } from '../../keys/tokens/known-answers.ts';
import { messageLimit } from '../../keys/tokens/placement.ts';
import { Quarantine } from '../../keys/tokens/quarantine.ts';
import { UseSnapshots } from '../../keyuse/cached-use.ts';
import { IssuerSigning } from '../../keyuse/certificates/issuer-signing.ts';
import { ResponseCache, type ResponseCacheLimits } from '../../keyuse/idempotency/response-cache.ts';
import type { IdempotencyStores } from '../../keyuse/idempotency/retry-state.ts';
import { Encryption } from '../../keyuse/operations/encryption.ts';
import { KeyClaims } from '../../keyuse/operations/key-claims.ts';
import { KeyConfirmation, type KeyConfirmationOptions } from '../../keyuse/operations/key-confirmation.ts';
import { KeyLookup } from '../../keyuse/operations/key-lookup.ts';
import { KeyWatch, type KeyWatchOptions } from '../../keyuse/operations/key-watch.ts';
import { MessageAuthentication } from '../../keyuse/operations/message-authentication.ts';
import { RandomBytes } from '../../keyuse/operations/random.ts';
import { SignatureCheck } from '../../keyuse/operations/signature-check.ts';
import { Signing } from '../../keyuse/operations/signing.ts';
import { type OnIssued, TypedSigning } from '../../keyuse/operations/typed-signing.ts';
import { Verification } from '../../keyuse/operations/verification.ts';
import { Stalls } from '../../keyuse/stalls.ts';
import { KeyUseDryRun } from '../../keyuse/steps/dry-run.ts';
import type { OperationParts } from '../../keyuse/steps/operation.ts';
import type { StepOptions, StepParts } from '../../keyuse/steps/parts.ts';
import { authoriseRetry } from '../../keyuse/steps/repeat.ts';
import { useKey } from '../../keyuse/steps/use-key.ts';
import { SuccessorWait } from '../../keyuse/successor-wait.ts';
import { TokenRegionFilter } from '../../keyuse/token-region-filter.ts';
import { type Admission, admissionUnder } from '../../keyuse/withdrawal.ts';
import { type IdempotentRunner, idempotentRunners } from './idempotent.ts';

export interface KeyUseOptions
  extends Omit<StepOptions, 'callerValidator'>,
    Pick<CallerValidatorOptions, 'administrators' | 'certificateStatus' | 'renewalLines'>,
    Pick<KeyConfirmationOptions, 'confirmations'>,
    Pick<KeyWatchOptions, 'rotationOf'> {
  readonly verifier: SignatureVerifier;
  readonly encryptions: EncryptionCounter;
  readonly onIssued: OnIssued;
  /** Selects the certificates that record their requester. */
  readonly needsOrigin?: (planned: PlannedCertificate) => boolean;
  /** The durable idempotency records. */
  readonly requests: IdempotencyStores;
  readonly responseCacheLimits?: Partial<ResponseCacheLimits> | undefined;
  /** Selects the signatures to verify under `verify: sampled`. Defaults to an unpredictable one in 64. */
  readonly isSampled?: (() => boolean) | undefined;
}

export class KeyUse {
  readonly callerValidator: CallerValidator;
  readonly admission: Admission;
  readonly needsOrigin: KeyUseOptions['needsOrigin'];
  readonly signing: Signing;
  readonly typedSigning: TypedSigning;
  readonly ownSigning: IssuerSigning;
  readonly verification: Verification;
  readonly encryption: Encryption;
  readonly macs: MessageAuthentication;
  readonly random: RandomBytes;
  readonly lookup: KeyLookup;
  readonly watch: KeyWatch;
  readonly confirmation: KeyConfirmation;
  readonly claims: KeyClaims;
  readonly pools: KeyUseOptions['keyPools'];
  readonly dryRun: KeyUseDryRun;
  /** Returns the idempotency wrapper for the named method. */
  readonly once: (method: string) => IdempotentRunner;
  readonly #responseCache: ResponseCache;

  constructor(options: KeyUseOptions) {
    const { clock, policy, requests, enforcer, verifier } = options;
    this.callerValidator = new CallerValidator(options);
    this.admission = admissionUnder(policy, clock);
    this.needsOrigin = options.needsOrigin;
    const steps = stepParts({ ...options, callerValidator: this.callerValidator });
    const parts = operationParts(steps);
    const check = new SignatureCheck(verifier, options.isSampled);
    this.signing = new Signing(parts, check);
    this.typedSigning = new TypedSigning(parts, check, options.onIssued);
    this.ownSigning = new IssuerSigning(steps, check);
    this.verification = new Verification(parts, verifier);
    this.encryption = new Encryption(parts, options.encryptions, enforcer.guesses);
    this.macs = new MessageAuthentication(parts);
    this.random = new RandomBytes(parts);
    this.lookup = new KeyLookup(parts);
    this.watch = new KeyWatch({ ...parts, rotationOf: options.rotationOf });
    this.confirmation = new KeyConfirmation({ ...parts, confirmations: options.confirmations });
    this.claims = new KeyClaims(parts);
    this.pools = options.keyPools;
    this.dryRun = new KeyUseDryRun(steps);
    this.#responseCache = new ResponseCache({
      requests,
      now: () => clock.now(),
      refuse: (caller, call, method, failure) => this.callerValidator.refuse(caller, call, method, failure),
      limits: options.responseCacheLimits,
    });
    this.once = idempotentRunners(this.#responseCache, requests.secret, policy);
  }

  close(): void {
    this.#responseCache.close();
  }
}

function stepParts(options: StepOptions): StepParts {
  const quarantine = new Quarantine(options.audit, options.log);
  const parts: StepParts = {
    ...options,
    quarantine,
    knownAnswers: new KnownAnswers(options.pool, quarantine),
    stalls: new Stalls(options.pool),
    regions: new TokenRegionFilter(options.keys, options.policy),
    successors: new SuccessorWait(options.catalog),
    snapshots: new UseSnapshots(),
    authoriseRetry: (cached, caller, call) => authoriseRetry(parts, cached, caller, call),
  };
  return parts;
}

function operationParts(steps: StepParts): OperationParts {
  return {
    ...steps,
    messageLimit: (version) => messageLimit(steps.keys, version),
    useKey: useKey.bind(undefined, steps) as OperationParts['useKey'],
  };
}
