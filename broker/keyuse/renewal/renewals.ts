/**
 * Implements `Attestation.RenewCertificate`. The order of steps matters:
 * 1. Verify the old key's signature, since a gateway could claim any public chain. Only its holder can raise an alert.
 * 2. Detect a copy before checking the address, so that a thief in a wrong network is reported as one. Check the
 *    address before counting the try, so that the thief cannot use up the owner's tries.
 * 3. Sign before binding, so that an unavailable HSM supersedes no certificate.
 * 4. Make the binding and the audit entry durable before returning the certificate.
 */

import { hash, X509Certificate } from 'node:crypto';
import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller, ConnectedPeer } from '../../identity/caller.ts';
import { callerFields } from '../../identity/caller-facts.ts';
import type { CallerValidator } from '../../identity/caller-validator.ts';
import { clientCertificateOf } from '../../identity/credential/holder.ts';
import { credentialKeyOf } from '../../identity/credential-key.ts';
import type { RenewalLine } from '../../identity/identity.ts';
import { type IdentityFreezes, originText } from '../../identity/origin.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import type { RenewCertificateRequest__Output } from '../../proto/gen/lastmile/v1/RenewCertificateRequest.ts';
import { renewalSigningInput, verifyWithKey } from '../../proto/key-signature.ts';
import type { LineId } from '../../state/records/namespaces.ts';
import { signed } from '../certificates/issuance/der.ts';
import { identityKey, type SubjectKey } from '../certificates/issuance/subject-key.ts';
import type { IssuerSigning, SignedRenewal } from '../certificates/issuer-signing.ts';
import { throttle } from '../enforcement/rate-limits/throttle.ts';
import type { Call } from '../idempotency/call.ts';
import { expectsSuccessor, noActiveVersion } from '../key-checks.ts';
import { type Copy, lineIdOf, type RenewalLines, type RenewalSettings } from './lines.ts';
import { requireOptedIn, requireValidCaller } from './opt-in.ts';
import { encodeRenewal, type RenewalPlan } from './renewal-ca.ts';
import type { Successors } from './successors.ts';

const OPERATION = 'Attestation.RenewCertificate';
const DAY_MS = 86_400_000;
const BACKDATED_MS = 5 * 60_000;
/** Covers a clock that is set to any local time in place of UTC. */
const MAX_SLOW_CLOCK_MS = DAY_MS;
/** These bound a line's rows in the state, and its signatures. */
const RENEWALS_PER_DAY = 48;
const TRIES_PER_MINUTE = 10;

interface RenewalsOptions {
  readonly settings: () => RenewalSettings;
  readonly lines: RenewalLines;
  readonly successors: Successors;
  readonly callerValidator: Pick<CallerValidator, 'rejectionReason'>;
  readonly freezes: IdentityFreezes;
  readonly catalog: Pick<KeyCatalog, 'find' | 'withKeyDigest' | 'versions' | 'isNextAwaited'>;
  readonly signing: Pick<IssuerSigning, 'signRenewal'>;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly tls: { readonly brokerId: string; readonly chain: readonly X509Certificate[] };
  readonly hasAccess: (spiffeId: string) => boolean;
  readonly hasRole: (spiffeId: string) => boolean;
  /** True if the caller's rules allow nothing from its address, which it then also reports. */
  readonly stopsAtAddress: (caller: Caller, operation: string) => boolean;
  readonly generation: () => number;
  readonly now: () => number;
}

type Validity = Pick<RenewalPlan, 'notBefore' | 'notAfter'>;

const denied = (why: string): Failure => new Failure('POLICY_DENIED', why);
const wholeSeconds = (ms: number): number => Math.floor(ms / 1000) * 1000;

export class Renewals {
  readonly #options: RenewalsOptions;
  readonly #chargeTry = throttle(TRIES_PER_MINUTE, 60_000);

  constructor(options: RenewalsOptions) {
    this.#options = options;
  }

  /** @throws Failure, which the router audits; AuditError */
  async renew(
    caller: ConnectedPeer,
    request: RenewCertificateRequest__Output,
    call: Call,
  ): Promise<{ certificate: string; notAfterMs: number; trustBundle: string }> {
    const { callerValidator, successors, audit, generation } = this.#options;
    requireValidCaller(callerValidator, caller);
    this.#requireEligible(caller.identity.spiffeId.id);
    const line = this.#moved(this.#lineOf(caller), request.trustedRoots);
    const key = provenKey(caller, request);
    const oldKey = credentialKeyOf(clientCertificateOf(caller).publicKey);
    const newKey = credentialKeyOf(key.key);
    const id = lineIdOf(caller.identity, oldKey);
    this.#checkSuccession(caller, id, oldKey, newKey);
    this.#requireOwnNetwork(caller);
    const waitMs = await this.#chargeTry(oldKey);
    if (waitMs > 0) throw tooOften(waitMs);

    const validity = this.#validity(caller.identity.spiffeId.id, request.clientTimeMs);
    if (request.requireValidAtClientTime) requireValidAt(request.clientTimeMs, validity);
    const { message, signature, recheck } = await this.#sign(caller, call, line, key, validity);
    const certificate = new X509Certificate(signed(message, 'ES256', signature));
    recheck();
    const bound = await successors.bind(id, oldKey, newKey, caller.identity.credential.notAfter);
    if (bound === undefined) throw this.#reportCopy({ ...id, caller, sign: 'second-key' });
    await audit.append({
      kind: 'attestation',
      ...callerFields(caller),
      operation: OPERATION,
      decision: 'allow',
      generation: generation(),
      detail: {
        renewed: hash('sha256', certificate.raw),
        newKey,
        firstKey: id.firstKey,
        root: line.root,
        notAfter: certificate.validToDate.toISOString(),
        bound,
      },
    });
    recheck();
    return {
      certificate: certificate.toString(),
      notAfterMs: certificate.validToDate.getTime(),
      trustBundle: this.#trustBundle(),
    };
  }

  #requireEligible(id: string): void {
    const { settings, hasAccess, tls } = this.#options;
    requireOptedIn(settings(), id);
    if (id === tls.brokerId) throw denied("only its own CA can renew the broker's certificate");
    if (!hasAccess(id)) throw denied(`the policy gives ${id} no access, so its certificate is not renewed`);
  }

  #requireOwnNetwork(caller: Caller): void {
    if (!this.#options.stopsAtAddress(caller, OPERATION)) return;
    const { id } = caller.identity.spiffeId;
    const address = hostOfPeer(caller.peer);
    throw denied(
      `no rule lets ${id} work from ${address || 'an unknown address'}, so its certificate is not renewed there: renew on the workload's own host, or ask an operator to add this network to its rules`,
    );
  }

  #lineOf({ identity: { spiffeId, credential } }: Caller): RenewalLine {
    const { lines, hasRole } = this.#options;
    const line = credential.lineage?.origin[0]?.line;
    if (credential.type !== 'x509-svid') throw denied('only a certificate can be renewed');
    if (credential.isFromRenewalCa && line !== undefined) return line;
    const [root = ''] = credential.authorityKeys ?? [];
    if (credential.lineage !== undefined || !lines.isRootTrusted(root)) {
      throw denied('only a certificate from the bootstrap CA, or a renewal of one, can be renewed');
    }
    if (hasRole(spiffeId.id)) {
      throw denied(
        `${spiffeId.id} is an operator, auditor or approver, and the control listener accepts no renewed certificate`,
      );
    }
    return { root, issuedAt: credential.leafNotBefore ?? 0, versions: [] };
  }

  #moved(line: RenewalLine, hostsRoots: readonly string[]): RenewalLine {
    const { moveFrom, moveTo } = this.#options.settings();
    if (line.root !== moveFrom || moveTo === undefined) return line;
    if (!this.#options.lines.isRootTrusted(moveTo)) return line;
    // `ca replace` takes a moved line for a host that will accept the broker's next certificate.
    const lacksNewRoot = hostsRoots.length > 0 && !hostsRoots.includes(moveTo);
    if (lacksNewRoot && this.#trustBundle() !== '') return line;
    return { ...line, root: moveTo };
  }

  /** Reads the local replica, to spare the HSM. `Successors.bind` decides a race. */
  #checkSuccession(caller: Caller, id: LineId, oldKey: string, newKey: string): void {
    const { successors, lines, freezes, now } = this.#options;
    const history = successors.historyOf(id);
    const successor = history.get(oldKey)?.newKey;
    if (successor !== undefined) {
      if (successor !== newKey) throw this.#reportCopy({ ...id, caller, sign: 'second-key' });
      if (history.has(newKey)) throw this.#reportCopy({ ...id, caller, sign: 'superseded' });
      lines.recordRetry(id, oldKey, newKey);
      return;
    }
    if ([oldKey, id.firstKey, ...history.keys()].includes(newKey)) {
      throw new Failure('REQUEST_INVALID', 'this line has already used that key: generate a new one');
    }
    if (freezes.isFrozen('credential', newKey)) {
      throw new Failure('REQUEST_INVALID', 'that key is frozen: generate a new one');
    }
    const recent = [...history.values()].map(({ at }) => at).filter((at) => Math.abs(now() - at) < DAY_MS);
    if (recent.length >= RENEWALS_PER_DAY) throw tooOften(Math.min(...recent) + DAY_MS - now());
  }

  #reportCopy(copy: Copy): Failure {
    this.#options.lines.onCopy(copy);
    return new Failure(
      'EVIDENCE_REPLAYED',
      'another key has already replaced this certificate, so someone else has a copy of it: tell your security team. Each host needs its own certificate',
      { because: 'renewal-forked' },
    );
  }

  #activeVersion(): KeyVersion {
    const { catalog } = this.#options;
    const version = catalog.find(RENEWAL_CA_KEY, 0);
    if (version !== undefined) return version;
    if (expectsSuccessor(RENEWAL_CA_KEY, catalog)) throw noActiveVersion(RENEWAL_CA_KEY, catalog);
    throw new Failure(
      'KEY_UNUSABLE',
      `${RENEWAL_CA_KEY} has no active version: ask an operator to create or rotate it`,
    );
  }

  #sign(
    caller: Caller,
    call: Call,
    line: RenewalLine,
    key: SubjectKey,
    validity: Validity,
  ): Promise<SignedRenewal> {
    const { catalog, signing } = this.#options;
    const { identity } = caller;
    const version = this.#activeVersion();
    const spiffeId = identity.spiffeId.id;
    // A forger writes `line.versions` too, so add the version that really signed the presented certificate.
    const [issuerKey = ''] = identity.credential.authorityKeys ?? [];
    const signers = catalog.withKeyDigest(issuerKey).map((signer) => signer.version);
    const versions = [...new Set([...line.versions, ...signers, version.version])];
    const plan = {
      spiffeId,
      key,
      origin: originText(identity, { ...line, versions }),
      ...validity,
    };
    return signing.signRenewal(caller, call, {
      version,
      jose: 'ES256',
      expiresAt: validity.notAfter,
      detail: { workload: spiffeId, newKey: credentialKeyOf(key.key) },
      build: (publicKey) => encodeRenewal(publicKey, plan),
      requireEligible: () => {
        this.#requireEligible(spiffeId);
        this.#requireOwnNetwork(caller);
      },
    });
  }

  /** Backdates for a host's slow clock, but not behind a cut-off that the predecessor passed. `hostTime` may be 0. */
  #validity(spiffeId: string, hostTime: number): Validity {
    const { freezes, settings } = this.#options;
    const now = this.#options.now();
    const slowByMs = hostTime === 0 ? 0 : Math.max(0, now - hostTime);
    const start = now - Math.min(slowByMs, MAX_SLOW_CLOCK_MS) - BACKDATED_MS;
    const afterCutOffs = freezes.cutOffsOf(spiffeId).map(({ time }) => Date.parse(time) + 1000);
    const notBefore = wholeSeconds(Math.max(start, ...afterCutOffs));
    if (notBefore > now) {
      throw new Failure('BUSY', `the cut-off of ${spiffeId} has not passed yet: retry later`);
    }
    return { notBefore, notAfter: wholeSeconds(now + settings().lifetimeMs) };
  }

  /** Other roots of the bundle vouch for clients, and a host must not accept a broker from them. */
  #trustBundle(): string {
    const { lines, tls } = this.#options;
    const roots = lines.bootstrapRoots();
    return roots.some(({ publicKey }) => tls.chain[0]?.verify(publicKey)) ? roots.join('') : '';
  }
}

/** The new key signs too, or a workload could get another's key frozen along with its own line. @throws Failure */
function provenKey(caller: Caller, request: RenewCertificateRequest__Output): SubjectKey {
  const { der, publicKey } = clientCertificateOf(caller);
  const input = renewalSigningInput(der, request.publicKey);
  if (!verifyWithKey(publicKey, input, request.oldKeySignature)) {
    throw new Failure(
      'PROOF_INVALID',
      'old_key_signature is not a signature over this request by the key of the client certificate',
    );
  }
  const key = identityKey(request.publicKey);
  if (!verifyWithKey(key.key, input, request.newKeySignature)) {
    throw new Failure(
      'PROOF_INVALID',
      'new_key_signature is not a signature over this request by public_key',
    );
  }
  return key;
}

/** A host that discarded its new certificate would go on with the superseded one, like a thief. @throws Failure */
function requireValidAt(hostTime: number, { notBefore, notAfter }: Validity): void {
  if (notBefore <= hostTime && hostTime < notAfter) return;
  const period = `from ${new Date(notBefore).toISOString()} to ${new Date(notAfter).toISOString()}`;
  throw new Failure(
    'REQUEST_INVALID',
    `the new certificate would be valid only ${period}, which is not now on the host's clock, so the old one stays: correct that clock or the broker's, and renew again`,
  );
}

function tooOften(waitMs: number): Failure {
  return new Failure('RATE_LIMITED', 'this certificate is renewed too often: once a day is enough', {
    metadata: { retry_after: `${Math.ceil(waitMs / 1000)}s` },
  });
}
