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
import type { DigestedContent, EntryDraft } from '../../audit/entry/entry.ts';
import { lastmile } from '../../common/command-hint.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { Failure } from '../../common/errors/failure.ts';
import { FACTS } from '../../keys/algorithms.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import type { KeyState } from '../../keys/key-state.ts';
import { staleReplicaFailure } from '../../state/cluster/freshness.ts';
import { Call } from '../idempotency/call.ts';
import { describeSignature, type SignatureCheck } from '../operations/signature-check.ts';
import { describeContent } from '../request-validation.ts';
import { type AttemptedUse, attemptOnTokens } from '../steps/attempt.ts';
import type { StepParts } from '../steps/parts.ts';
import { contentDigestOf, withEarlierAttempts } from '../use-entry.ts';

/**
 * The key states in which each operation is allowed. A pre-active key may only prove possession (NIST SP 800-57 part 1,
 * section 7.1). A version that no longer issues must still sign CRLs, or verifiers would reject its unexpired
 * certificates.
 */
const STATES: Readonly<Record<'sign-csr' | 'sign-crl' | 'sign-renewal', readonly KeyState[]>> = {
  'sign-csr': ['pre-activation', 'active'],
  'sign-crl': ['active', 'suspended', 'deactivated'],
  'sign-renewal': ['active'],
};
const SUBJECT = 'lastmile';
const ATTEMPT_MS = 5000;
/** The most that fits in one frame to a token worker, for algorithms that sign the whole message. */
const MAX_MESSAGE_BYTES = 2 << 20;

interface OwnRequest {
  readonly operation: keyof typeof STATES;
  readonly version: KeyVersion;
  readonly jose: Algorithm;
  /** The DER SubjectPublicKeyInfo of the signing key, since a version can have a different key on each token. */
  readonly publicKey: Uint8Array;
  readonly message: Uint8Array;
  readonly detail: EntryDraft['detail'];
}

export class IssuerSigning {
  readonly #parts: StepParts;
  readonly #check: SignatureCheck;

  constructor(parts: StepParts, check: SignatureCheck) {
    this.#parts = parts;
    this.#check = check;
  }

  rejectionReason({ operation, version }: Pick<OwnRequest, 'operation' | 'version'>): Failure | undefined {
    const { audit, catalog, freezes } = this.#parts;
    const { name, id } = version;
    const conflict = (text: string): Failure => new Failure('CONFLICT', text);
    if (audit.failure !== undefined) return auditFailure(audit.failure, 'no');
    if (this.#parts.freshness?.isBeyondGrace() === true) return staleReplicaFailure();
    const isIssuer = operation === 'sign-renewal' ? name === RENEWAL_CA_KEY : !isReservedKeyName(name);
    if (!isIssuer || version.purpose !== 'sign') return conflict(`${name} cannot be used as an issuer key`);
    if (isPoolKeyName(name)) return conflict(`${name} is a pool key, with which only its claimant signs`);
    const state = catalog.find(name, version.version)?.state ?? 'destroyed';
    // A suspended version keeps signing CRLs while another is active. Suspending the last one stops the issuer.
    const isStopped = state === 'suspended' && catalog.find(name, 0) === undefined;
    if (!STATES[operation].includes(state) || isStopped) return conflict(`${id} is ${state}`);
    if (freezes.isFrozen('key', name))
      return conflict(
        `${name} is frozen: run ${lastmile`unfreeze key ${name} --reason '…'`} to lift the freeze`,
      );
    return operation === 'sign-csr' ? undefined : this.#parts.clock.datingFailure?.();
  }

  /** Returns r‖s for ECDSA. @throws Failure, audited if a token was called */
  async sign(request: OwnRequest): Promise<Uint8Array> {
    const { version, jose, message } = request;
    const { hash } = FACTS[jose];
    const data = hash === undefined ? message : digestNow(hash, message, 'buffer');
    const input = describeContent({ kind: 'message', bytes: message }, hash, data);
    const alwaysVerified = { version: { ...version, verify: 'always' as const }, jose };
    const use = this.#useFor(request, input);
    const signature = await attemptOnTokens<Uint8Array>(this.#parts, use, {
      input,
      run: (token, { object, permitted }, context) => {
        const handed = permitted?.[jose] === 'message' ? message : data;
        if (handed.length > MAX_MESSAGE_BYTES) {
          throw new Failure('OPERATION_UNSUPPORTED', `${version.id} signs whole messages, of 2 MiB at most`);
        }
        token.reserve(() => contentDigestOf(input));
        return token.sign({ object, algorithm: jose, data: handed }, context);
      },
      check: (value, serial) => this.#check.findFault(alwaysVerified, data, value, serial),
    });
    await this.#audit(request, use, { performed: 'yes', output: describeSignature(jose, signature) });
    return signature;
  }

  #useFor(request: OwnRequest, input: DigestedContent): AttemptedUse {
    const { version, jose, publicKey } = request;
    const holders = version.objects.filter((object) => sameBytes(object.publicKey, publicKey));
    const only = new Set(holders.map(({ tokenSerial }) => tokenSerial));
    const use: AttemptedUse = {
      subject: SUBJECT,
      permitted: { operation: 'sign', version, jose, only },
      attempts: [],
      input,
      nextCall: () => new Call(performance.now() + ATTEMPT_MS),
      eligibleTokens: (serials) => {
        use.recheck(false);
        return this.#parts.regions.within(version, serials);
      },
      recheck: () => {
        const failure = this.rejectionReason(request);
        if (failure !== undefined) throw failure;
      },
      failed: async (last) => {
        if (use.attempts.length === 0) return last;
        const failure = withEarlierAttempts(last, use.attempts);
        await this.#audit(request, use, { performed: failure.performed, reason: failure.reason });
        return failure;
      },
    };
    return use;
  }

  async #audit(
    { operation, version, jose, detail }: OwnRequest,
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
