/**
 * Signs CSRs and CRLs with an issuer's key on the broker's own behalf, so no policy rule applies. The other guarantees
 * of `use-key.ts` hold: freezes and the key's state are checked in the same event loop turn as the send, the signature
 * is verified, and the audit entry is durable before the signature is returned.
 */

import { hash as digestNow } from 'node:crypto';
import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { Algorithm } from '../../../hsm-adapters/algorithms.ts';
import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import { isPoolKeyName } from '../../../policy/names/pool-key-name.ts';
import { auditFailure } from '../../audit/entry/audit-failure.ts';
import type { Attempt, EntryDraft } from '../../audit/entry/entry.ts';
import { lastmile } from '../../common/command-hint.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { isRetryableAdapterError, toFailure } from '../../common/errors/adapter-failure.ts';
import { Failure } from '../../common/errors/failure.ts';
import { FACTS } from '../../keys/algorithms.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import type { KeyState } from '../../keys/key-state.ts';
import { tokensAcceptingMessage } from '../../keys/tokens/placement.ts';
import { Quarantine } from '../../keys/tokens/quarantine.ts';
import { staleReplicaFailure } from '../../state/cluster/freshness.ts';
import { type Content, describeContent } from '../request-validation.ts';
import type { StepOptions } from '../steps/parts.ts';
import { TokenRegionFilter } from '../token-region-filter.ts';
import { describeAttempt, withEarlierAttempts } from '../use-entry.ts';
import { describeSignature, type SignatureCheck } from './signature-check.ts';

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

interface OwnRequest {
  readonly operation: keyof typeof STATES;
  readonly version: KeyVersion;
  readonly jose: Algorithm;
  /** The DER SubjectPublicKeyInfo of the signing key, since a version can have a different key on each token. */
  readonly publicKey: Uint8Array;
  readonly message: Uint8Array;
  readonly detail: EntryDraft['detail'];
}

type Options = Pick<
  StepOptions,
  'catalog' | 'keys' | 'pool' | 'freezes' | 'freshness' | 'audit' | 'policy' | 'generation' | 'clock' | 'log'
>;

export class IssuerSigning {
  readonly #options: Options;
  readonly #check: SignatureCheck;
  readonly #quarantine: Quarantine;
  readonly #regionFilter: TokenRegionFilter;

  constructor(options: Options, check: SignatureCheck) {
    this.#options = options;
    this.#check = check;
    this.#regionFilter = new TokenRegionFilter(options.keys, options.policy);
    this.#quarantine = new Quarantine(options.audit, options.log);
  }

  rejectionReason({ operation, version }: Pick<OwnRequest, 'operation' | 'version'>): Failure | undefined {
    const { audit, catalog, freezes } = this.#options;
    const { name, id } = version;
    const conflict = (text: string): Failure => new Failure('CONFLICT', text);
    if (audit.failure !== undefined) return auditFailure(audit.failure, 'no');
    if (this.#options.freshness?.isBeyondGrace() === true) return staleReplicaFailure();
    if (isReservedKeyName(name) || version.purpose !== 'sign')
      return conflict(`${name} cannot be used as an issuer key`);
    if (isPoolKeyName(name)) return conflict(`${name} is a pool key, with which only its claimant signs`);
    const state = catalog.find(name, version.version)?.state ?? 'destroyed';
    // A suspended version keeps signing CRLs while another is active. Suspending the last one stops the issuer.
    const isStopped = state === 'suspended' && catalog.find(name, 0) === undefined;
    if (!STATES[operation].includes(state) || isStopped) return conflict(`${id} is ${state}`);
    if (freezes.isFrozen('key', name))
      return conflict(
        `${name} is frozen: run ${lastmile`unfreeze key ${name} --reason '…'`} to lift the freeze`,
      );
    return operation === 'sign-crl' ? this.#options.clock.datingFailure?.() : undefined;
  }

  /** Makes at most two attempts. Returns r‖s for ECDSA. @throws Failure, audited if a token was called */
  async sign(request: OwnRequest): Promise<Uint8Array> {
    const { audit, generation, policy } = this.#options;
    const { operation, version, jose, message, detail } = request;
    const { hash } = FACTS[jose];
    const content: Content = { kind: 'message', bytes: message };
    const data = hash === undefined ? message : digestNow(hash, message, 'buffer');
    const attempts: Attempt[] = [];
    const outcome = await this.#perform(request, data, attempts).catch((error: unknown) =>
      withEarlierAttempts(toFailure(error), attempts),
    );
    if (attempts.length === 0) throw outcome;
    const ending =
      outcome instanceof Failure
        ? { performed: outcome.performed, reason: outcome.reason }
        : { performed: 'yes' as const, output: describeSignature(jose, outcome) };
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
        input: describeContent(content, hash, data),
        attempts,
        detail,
        ...ending,
      });
    } catch (error) {
      throw auditFailure(error, ending.performed);
    }
    if (outcome instanceof Failure) throw outcome;
    return outcome;
  }

  async #perform(request: OwnRequest, data: Uint8Array, attempts: Attempt[]): Promise<Uint8Array> {
    const { pool, freezes, keys } = this.#options;
    const { version, jose, publicKey, message } = request;
    const operation = { version, call: 'sign', algorithm: jose } as const;
    const holders = version.objects.filter((object) => sameBytes(object.publicKey, publicKey));
    let only: ReadonlySet<string> = new Set(holders.map(({ tokenSerial }) => tokenSerial));
    const assertAllowed = (): void => {
      const rejectionReason = this.rejectionReason(request);
      if (rejectionReason !== undefined) throw rejectionReason;
    };
    for (let except: TokenAdapter | undefined; attempts.length < 2; ) {
      assertAllowed();
      const context = { deadline: performance.now() + ATTEMPT_MS };
      const binding = await pool.choose(
        SUBJECT,
        version,
        context,
        except,
        this.#regionFilter.withinResidency(version, only),
        operation,
      );
      const { token, object, permitted } = binding;
      except = token;
      const started = performance.now();
      const handed = permitted?.[jose] === 'message' ? message : data;
      let signature: Uint8Array;
      try {
        assertAllowed();
        this.#regionFilter.recheck(version, token);
        if (freezes.isFrozen('token', token.name))
          throw new Failure('TOKEN_UNREACHABLE', 'the token is frozen');
        if (handed.length > MAX_MESSAGE_BYTES)
          throw new Failure('OPERATION_UNSUPPORTED', `${version.id} signs whole messages, of 2 MiB at most`);
        signature = await token.sign({ object, algorithm: jose, data: handed }, context);
      } catch (error) {
        pool.release(binding, error);
        if (error instanceof Failure) throw error;
        const accepting = tokensAcceptingMessage(error, keys, version, only);
        if (accepting !== undefined && accepting.size < only.size) {
          only = accepting;
          continue;
        }
        attempts.push(describeAttempt(token, 'failed', started, error));
        await pool.marks.diagnose(binding, operation, error, context.deadline);
        if (attempts.length < 2 && isRetryableAdapterError(error)) continue;
        throw error;
      }
      pool.release(binding);
      // Record the attempt first: the key was used even if the verifier then fails.
      attempts.push(describeAttempt(token, 'ok', started));
      const always = { version: { ...version, verify: 'always' as const }, jose };
      const finding = await this.#check.findFault(always, data, signature, token);
      if (finding === undefined) return signature;
      this.#quarantine.impose(token, finding);
      attempts.splice(-1, 1, describeAttempt(token, 'mismatch', started));
    }
    throw new Failure('INTERNAL', 'internal error', { performed: 'yes' });
  }
}
