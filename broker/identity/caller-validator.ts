/** Revalidates the caller on every request. A connection can outlive its certificate, trust bundle or a freeze. */

import type { AppraisedEvidence } from '../../policy/names/attested.ts';
import type { RequestContext } from '../../policy/names/request-context.ts';
import { parseSpiffeId, type SpiffeId } from '../../policy/names/spiffe-id.ts';
import { auditFailure } from '../audit/entry/audit-failure.ts';
import { Failure } from '../common/errors/failure.ts';
import type { Cause } from '../proto/causes.ts';
import type { Caller } from './caller.ts';
import { callerFields } from './caller-facts.ts';
import { type BootstrapRoots, checkCutOffs } from './cut-off-check.ts';
import type { Lineage, OwnCertificate } from './identity.ts';
import { type IdentityFreezes, isEvidenceFrozen, isOriginFrozen } from './origin.ts';

export interface CallerValidatorOptions {
  readonly freezes: IdentityFreezes;
  readonly certificateStatus?: { problemOf(certificate: OwnCertificate): string | undefined };
  readonly renewalLines?: BootstrapRoots & { check(caller: Caller): Failure | undefined };
  /** The broker's wall clock, in milliseconds. */
  readonly clock: { now(): number; identityNow?(): number; staysExpired?(expiresAt: number): boolean };
  readonly audit: {
    appendRefusal(draft: {
      readonly kind: 'key-use';
      readonly subject: string;
      readonly credential: string;
      readonly peer: string;
      readonly callerContext?: RequestContext;
      readonly operation: string;
      readonly decision: 'deny';
      readonly reason: string;
      readonly performed: 'no';
      readonly latencyMicros: number;
    }): Promise<unknown>;
  };
  /** Returns the SPIFFE IDs of the administrators in lastmile.yaml. */
  readonly administrators?: (() => readonly string[]) | undefined;
}

/** The time elapsed since the request arrived, and its context. */
interface Timed {
  readonly elapsedMicros: number;
  readonly context?: RequestContext | undefined;
}

export class CallerValidator {
  readonly #options: CallerValidatorOptions;

  constructor(options: CallerValidatorOptions) {
    this.#options = options;
  }

  /** Returns the failure if the caller is no longer valid, otherwise undefined. Audits no denial. */
  rejectionReason(caller: Caller): Failure | undefined {
    const { identity, isDistrusted, over } = caller;
    const { credential } = identity;
    if (this.#hasExpired(credential)) {
      if (credential.type === 'issued') return credentialExpired();
      return new Failure('SVID_EXPIRED', 'your X.509-SVID has expired: connect again with a fresh one');
    }
    if (isDistrusted === true || over?.isDistrusted === true) {
      return new Failure(
        'SVID_UNTRUSTED',
        'your X.509-SVID no longer chains to an authority in the trust bundle: renew it and connect again',
      );
    }
    const revocation = credential.type === 'issued' ? credential.revocation?.() : undefined;
    if (revocation !== undefined) return credentialRevoked(revocation);
    const ended = credential.lineage && this.#checkCertificates(credential.lineage);
    if (ended !== undefined) return ended;
    return this.#checkFreezes(identity) ?? this.#options.renewalLines?.check(caller);
  }

  #checkFreezes(identity: Caller['identity']): Failure | undefined {
    const { freezes } = this.#options;
    const { spiffeId, credential } = identity;
    if (this.#isNameFrozen(spiffeId)) return frozen('this identity');
    // A cut-off comes with freezes of the old keys. Their holder needs a new key, and must not wait for an unfreeze.
    const cutOff = checkCutOffs(freezes, identity, this.#options.renewalLines);
    if (cutOff !== undefined) return cutOff;
    if (isOriginFrozen(freezes, identity)) {
      return frozen('the login or credential that requested your certificate');
    }
    if (this.#isFrozenItself(credential)) return frozen('this key or credential', 'credential-frozen');
    if (this.#hasFrozenEvidence(credential)) return frozen('this identity');
    return undefined;
  }

  #isNameFrozen({ id, trustDomain }: SpiffeId): boolean {
    const { freezes } = this.#options;
    return freezes.isFrozen('workload', id) || freezes.isFrozen('trust-domain', trustDomain);
  }

  #checkCertificates({ certificates, origin }: Lineage): Failure | undefined {
    for (const certificate of certificates.concat(origin.flatMap((requester) => requester.certificates))) {
      const problem = this.#options.certificateStatus?.problemOf(certificate);
      if (problem !== undefined) {
        return new Failure('SVID_UNTRUSTED', `your certificate, or one that it derives from, ${problem}`, {
          because: 'certificate-status',
        });
      }
    }
    return undefined;
  }

  /** A broker that started with a fast clock must not reject fresh credentials once the system clock is corrected. */
  #hasExpired({ notAfter }: Caller['identity']['credential']): boolean {
    const { clock } = this.#options;
    if (clock.now() < notAfter) return false;
    if ((clock.identityNow?.() ?? clock.now()) >= notAfter) return true;
    return clock.staysExpired?.(notAfter) === true;
  }

  #isFrozenItself({ sha256, keySha256, aliases }: Caller['identity']['credential']): boolean {
    if (keySha256 !== undefined && this.#isDigestFrozen(keySha256)) return true;
    return this.#isDigestFrozen(sha256) || aliases?.some(this.#isDigestFrozen) === true;
  }

  readonly #isDigestFrozen = (digest: string): boolean =>
    this.#options.freezes.isFrozen('credential', digest);

  /** True if a freeze covers the credential's evidence, an issuer or claim of it, or the subject that it acts for. */
  #hasFrozenEvidence(credential: Caller['identity']['credential']): boolean {
    if (credential.type !== 'issued') return false;
    const { freezes } = this.#options;
    const { evidence, onBehalfOf } = credential.attested;
    const isFrozen = (one: AppraisedEvidence): boolean => isEvidenceFrozen(freezes, one);
    if (evidence.some(isFrozen)) return true;
    if (onBehalfOf === undefined) return false;
    if (isFrozen(onBehalfOf.evidence)) return true;
    if (freezes.isFrozen('subject', onBehalfOf.subject)) return true;
    return this.#isNameFrozen(parseSpiffeId(onBehalfOf.subject));
  }

  /** For operations that use no key. A denial is audited before it is thrown. @throws Failure */
  async identify(caller: Caller, call: Timed, operation: string): Promise<void> {
    const failure = this.rejectionReason(caller);
    if (failure === undefined) return;
    if (failure.reason !== 'CREDENTIAL_FROZEN' || !this.#isAdministratorLifting(caller, operation)) {
      throw await this.refuse(caller, call, operation, failure);
    }
    // Without this exception, a freeze of the trust domain or of every administrator could never be lifted.
    if (this.#areOtherAdministratorsFrozen(caller)) return;
    throw await this.refuse(caller, call, operation, anotherMustLift());
  }

  /** True if an administrator lists or lifts freezes, with a credential that no freeze marks as stolen. */
  #isAdministratorLifting({ identity }: Caller, operation: string): boolean {
    if (operation !== 'Admin.Unfreeze' && operation !== 'Admin.ListFreezes') return false;
    if (this.#options.administrators?.().includes(identity.spiffeId.id) !== true) return false;
    if (isOriginFrozen(this.#options.freezes, identity)) return false;
    if (checkCutOffs(this.#options.freezes, identity, this.#options.renewalLines) !== undefined) return false;
    return !this.#isFrozenItself(identity.credential);
  }

  /**
   * Counts only freezes of names. After any other freeze an administrator can return with a new credential, and freezing
   * one administrator's stolen key must not give power back to another who was frozen.
   */
  #areOtherAdministratorsFrozen({ identity: { spiffeId } }: Caller): boolean {
    const administrators = this.#options.administrators?.() ?? [];
    return administrators.every((id) => id === spiffeId.id || this.#isNameFrozen(parseSpiffeId(id)));
  }

  /** Audits the denial of an operation that uses no key, then returns the failure to send to the caller. */
  async refuse(caller: Caller, call: Timed, operation: string, failure: Failure): Promise<Failure> {
    try {
      await this.#options.audit.appendRefusal({
        kind: 'key-use',
        ...callerFields(caller),
        ...(call.context && { callerContext: call.context }),
        operation,
        decision: 'deny',
        reason: failure.reason,
        performed: 'no',
        latencyMicros: call.elapsedMicros,
      });
    } catch (error) {
      return auditFailure(error, 'no');
    }
    return failure;
  }
}

export function credentialExpired(): Failure {
  return new Failure('CREDENTIAL_EXPIRED', 'your credential has expired: attest again');
}

export function credentialRevoked(why: string): Failure {
  return new Failure('CREDENTIAL_REVOKED', `your credential was revoked because ${why}: attest again`);
}

function anotherMustLift(): Failure {
  return new Failure(
    'CREDENTIAL_FROZEN',
    "this identity is frozen: ask an administrator who is not. If none of them can connect, root on the broker's host can remove them from `administrators` in lastmile.yaml",
    { because: 'frozen' },
  );
}

function frozen(what: string, because: Cause = 'frozen'): Failure {
  return new Failure('CREDENTIAL_FROZEN', `${what} is frozen: ask your security team`, { because });
}
