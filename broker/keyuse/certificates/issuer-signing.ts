/**
 * Signs CSRs, CRLs and renewals with an issuer's key on the broker's own behalf, so no policy rule applies. The other guarantees
 * of `use-key.ts` hold: freezes and the key's state are checked in the same event loop turn as the send, the signature
 * is verified, and the audit entry is durable before the signature is returned.
 */

import { hash as digestNow } from 'node:crypto';
import type { Algorithm } from '../../../hsm-adapters/algorithms.ts';
import { isReservedKeyName, RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import { isPoolKeyName } from '../../../policy/names/pool-key-name.ts';
import { auditFailure } from '../../audit/entry/audit-failure.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { lastmile } from '../../base/command-hint.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { FACTS } from '../../keys/algorithms.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import type { KeyState } from '../../keys/key-state.ts';
import type { Cause } from '../../proto/causes.ts';
import { Call } from '../idempotency/call.ts';
import { describeSignature, type SignatureCheck } from '../operations/signature-check.ts';
import { describeContent } from '../request-validation.ts';
import { attemptOnTokens } from '../steps/attempt.ts';
import { beginUse } from '../steps/begin.ts';
import type { StepParts } from '../steps/parts.ts';
import { markCrlKey } from '../steps/raw-signing.ts';
import { checkAuditLog, checkReplicaAge, checkSinks, recheckWithoutRule } from '../steps/recheck.ts';
import type { AttemptedUse } from '../steps/token-attempt.ts';
import type { VersionedUse } from '../use.ts';
import { contentDigestOf, withEarlierAttempts } from '../use-entry.ts';

/**
 * The key states in which each operation is allowed. A pre-active key may only prove possession (NIST SP 800-57 part 1,
 * section 7.1). A version that no longer issues must still sign CRLs, or verifiers would reject its unexpired
 * certificates.
 */
const STATES: Readonly<Record<'sign-csr' | 'sign-crl', readonly KeyState[]>> = {
  'sign-csr': ['pre-activation', 'active'],
  'sign-crl': ['active', 'suspended', 'deactivated'],
};
const SUBJECT = 'lastmile';
const ATTEMPT_MS = 5000;
/** The most that fits in one frame to a token worker, for algorithms that sign the whole message. */
const MAX_MESSAGE_BYTES = 2 << 20;

interface IssuerRequest {
  readonly version: KeyVersion;
  readonly jose: Algorithm;
  readonly detail: EntryDraft['detail'];
}

interface OwnRequest extends IssuerRequest {
  readonly operation: keyof typeof STATES;
  /** The DER SubjectPublicKeyInfo of the signing key, since a version can have a different key on each token. */
  readonly publicKey: Uint8Array;
  readonly message: Uint8Array;
  /** True for a CSR that `rotation.needs: certificate` allows. Otherwise a certificate profile is the only authority. */
  readonly isForLeaf?: boolean;
}

interface RenewalRequest extends IssuerRequest {
  /** In Unix milliseconds. */
  readonly expiresAt: number;
  /** Builds the message for the chosen token's public key. */
  readonly build: (publicKey: Uint8Array) => Uint8Array;
  /** Takes the place of a rule in each recheck. @throws Failure */
  readonly requireEligible: () => void;
}

interface SigningPlan extends IssuerRequest, Pick<AttemptedUse, 'subject' | 'nextCall' | 'recheck'> {
  readonly operation: OwnRequest['operation'] | 'sign-renewal';
  readonly build: RenewalRequest['build'];
  /** The serials of the eligible tokens. By default, all that have the version. */
  readonly only?: ReadonlySet<string>;
}

interface SignedMessage {
  readonly message: Uint8Array;
  /** r‖s for ECDSA. */
  readonly signature: Uint8Array;
}

export interface SignedRenewal extends SignedMessage {
  /** Call it after each wait, until the certificate is returned. @throws Failure */
  readonly recheck: () => void;
}

const conflict = (text: string, because: Cause = 'key-state'): Failure =>
  new Failure('CONFLICT', text, { because });

export class IssuerSigning {
  readonly #parts: StepParts;
  readonly #check: SignatureCheck;

  constructor(parts: StepParts, check: SignatureCheck) {
    this.#parts = parts;
    this.#check = check;
  }

  rejectionReason(request: Pick<OwnRequest, 'operation' | 'version' | 'isForLeaf'>): Failure | undefined {
    const { operation, version, isForLeaf } = request;
    const { catalog, freezes, policy } = this.#parts;
    const { name, id } = version;
    const failure = checkAuditLog(this.#parts) ?? checkReplicaAge(this.#parts);
    if (failure !== undefined) return failure;
    if (isReservedKeyName(name) || version.purpose !== 'sign') {
      return conflict(`${name} cannot be used as an issuer key`);
    }
    if (isPoolKeyName(name)) return conflict(`${name} is a pool key, with which only its claimant signs`);
    // Anyone can put a public key into a certificate, and a new profile needs no votes.
    if (!isForLeaf && !policy().mayBeIssuer(name)) {
      return conflict(
        `${name} signs only with approval, and no rule allows sign-certificate with it, so it is no issuer key: add such a rule, or remove the certificate profile`,
        'setting-conflict',
      );
    }
    const current = catalog.find(name, version.version);
    if (current?.hold !== undefined) {
      return conflict(`${id} is held since a restore: see ${lastmile`status`}`);
    }
    const state = current?.state ?? 'destroyed';
    // A suspended version keeps signing CRLs while another is active. Suspending the last one stops the issuer.
    const isStopped = state === 'suspended' && catalog.find(name, 0) === undefined;
    if (!STATES[operation].includes(state) || isStopped) return conflict(`${id} is ${state}`);
    if (freezes.isFrozen('key', name)) {
      return conflict(
        `${name} is frozen: run ${lastmile`unfreeze key ${name} --reason '…'`} to lift the freeze`,
        'frozen',
      );
    }
    return operation === 'sign-csr' ? undefined : this.#parts.clock.datingFailure?.();
  }

  /**
   * Returns r‖s for ECDSA. `recheckRequester` throws if the operator who asked has lost the permission.
   * @throws Failure, audited if a token was called
   */
  async sign(request: OwnRequest, recheckRequester?: () => void): Promise<Uint8Array> {
    const { version, publicKey, message } = request;
    const holders = version.objects.filter((object) => sameBytes(object.publicKey, publicKey));
    const { signature } = await this.#sign({
      ...request,
      subject: SUBJECT,
      only: new Set(holders.map(({ tokenSerial }) => tokenSerial)),
      build: () => message,
      nextCall: () => new Call(performance.now() + ATTEMPT_MS),
      recheck: () => {
        recheckRequester?.();
        const failure = this.rejectionReason(request);
        if (failure !== undefined) throw failure;
      },
    });
    if (request.operation === 'sign-crl') markCrlKey(this.#parts, version);
    return signature;
  }

  /** Signs with the turn, deadline, recheck and failover of the workload's other requests. @throws as `sign` */
  async signRenewal(caller: Caller, call: Call, request: RenewalRequest): Promise<SignedRenewal> {
    const { version, jose, expiresAt } = request;
    if (version.name !== RENEWAL_CA_KEY || version.purpose !== 'sign') {
      throw conflict(`${version.name} cannot be used as an issuer key`);
    }
    const use = beginUse(this.#parts, caller, call, {
      operation: 'sign-certificate',
      request: { key: version.name, algorithm: jose },
      content: 'typed',
      bytes: 0,
      expiresAt,
    });
    const recheck = (hasUsedKey: boolean): void => {
      // Copy the caller each time, because a new trust bundle marks the original as distrusted.
      this.#recheckRenewal({ ...use, version, caller: { ...caller, isRenewing: true } }, hasUsedKey);
      request.requireEligible();
    };
    const signed = await this.#sign({
      ...request,
      operation: 'sign-renewal',
      subject: caller.identity.spiffeId.id,
      nextCall: () => call,
      recheck,
    });
    return { ...signed, recheck: () => recheck(true) };
  }

  #recheckRenewal(use: VersionedUse, hasUsedKey: boolean): void {
    let failure = recheckWithoutRule(this.#parts, use, hasUsedKey ? 'used' : 'before');
    if (!hasUsedKey) failure ??= checkSinks(this.#parts);
    if (failure === undefined) return;
    // Clients know a stopped issuer as CONFLICT. The request names no key, so the message must.
    throw failure.reason === 'KEY_UNUSABLE'
      ? conflict(`${use.key} cannot sign: ${failure.message}`)
      : failure;
  }

  async #sign(plan: SigningPlan): Promise<SignedMessage> {
    const { version, jose } = plan;
    const { hash } = FACTS[jose];
    const alwaysVerified = { version: { ...version, verify: 'always' as const }, jose };
    const use = this.#useFor(plan);
    const signed = await attemptOnTokens<SignedMessage & { data: Uint8Array }>(this.#parts, use, {
      input: undefined,
      run: async (token, { object, permitted }, context) => {
        const message = plan.build(token.publicKeyOf(version));
        const data = hash === undefined ? message : digestNow(hash, message, 'buffer');
        const handed = permitted?.[jose] === 'message' ? message : data;
        if (handed.length > MAX_MESSAGE_BYTES) {
          throw new Failure('OPERATION_UNSUPPORTED', `${version.id} signs whole messages, of 2 MiB at most`);
        }
        const input = describeContent({ kind: 'message', bytes: message }, hash, data);
        token.reserve(() => contentDigestOf(input), input);
        const signature = await token.sign({ object, algorithm: jose, data: handed }, context);
        return { message, data, signature };
      },
      check: ({ data, signature }, serial) => this.#check.findFault(alwaysVerified, data, signature, serial),
    });
    await this.#audit(plan, use, { performed: 'yes', output: describeSignature(jose, signed.signature) });
    return signed;
  }

  #useFor(plan: SigningPlan): AttemptedUse {
    const { subject, version, jose, only, nextCall, recheck } = plan;
    const use: AttemptedUse = {
      subject,
      permitted: { operation: 'sign', version, jose, only },
      attempts: [],
      input: undefined,
      mayBeReferred: plan.operation === 'sign-renewal',
      nextCall,
      eligibleTokens: (serials) => {
        recheck(false);
        return this.#parts.regions.within(version, serials);
      },
      recheck,
      failed: async (last) => {
        if (use.attempts.length === 0) return last;
        const failure = withEarlierAttempts(last, use.attempts);
        await this.#audit(plan, use, { performed: failure.performed, reason: failure.reason });
        return failure;
      },
    };
    return use;
  }

  async #audit(
    { operation, version, jose, detail }: SigningPlan,
    { input, attempts }: AttemptedUse,
    ending: Pick<Failure, 'performed'> & Pick<EntryDraft, 'reason' | 'output'>,
  ): Promise<void> {
    const { audit, generation, policy } = this.#parts;
    try {
      await audit.append({
        kind: 'key-use',
        subject: SUBJECT,
        operation,
        key: version.name,
        version: version.version,
        algorithm: jose,
        decision: 'allow',
        policy: policy().hash,
        generation: generation(),
        input,
        attempts,
        detail,
        ...ending,
      });
    } catch (error) {
      throw auditFailure(error, ending.performed);
    }
  }
}
