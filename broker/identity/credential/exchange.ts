/**
 * Implements `Attestation.Attest`, which exchanges evidence for a credential. The order of steps matters:
 * 1. Check the challenge and the client key's signature over the request, since a gateway could claim any public chain.
 * 2. Appraise the evidence. It must all name one SPIFFE ID, which has no role, is not frozen and works from this address.
 * 3. Bind bearer tokens only now, so that a rejected request consumes none.
 * 4. Make the evidence and the audit entry durable before returning the credential.
 */

import type { Attested } from '../../../policy/names/attested.ts';
import { evidenceOf } from '../../../policy/names/identity-facts.ts';
import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { isHardware } from '../../base/hardware-kinds.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { AttestRequest__Output } from '../../proto/gen/lastmile/v1/AttestRequest.ts';
import {
  algorithmOfKey,
  attestSigningInput,
  keyThumbprint,
  verifyWithKey,
  WORKLOAD_KEYS,
} from '../../proto/key-signature.ts';
import type { LoggedRecord } from '../../state/records/record-store.ts';
import type { Caller, ConnectedPeer } from '../caller.ts';
import { callerFields } from '../caller-facts.ts';
import type { CallerValidator } from '../caller-validator.ts';
import { MeasuredFailure } from '../hardware/measured-failure.ts';
import type { WorkloadIdentity } from '../identity.ts';
import type { Appraisal, Appraiser, HardwareAppraisal } from '../verifier/appraiser.ts';
import type { HardwareAppraiser, TpmActivation } from '../verifier/parent/hardware-appraiser.ts';
import type { StatementAppraiser } from '../verifier/parent/statement-appraiser.ts';
import { ProviderFailure, type ProviderOutage } from '../verifier/provider-failure.ts';
import type { BindBearerTokens } from './bindings.ts';
import { Challenges } from './challenges.ts';
import { type CredentialContent, type Credentials, withKey } from './credentials.ts';
import { clientCertificateOf } from './holder.ts';
import { IssuanceRateLimiter } from './rate-limiter.ts';

const MAX_EVIDENCE = 4;

/** Observes logins for monitoring. It has no effect on them. */
export interface LoginObserver {
  loggedIn(identity: WorkloadIdentity): void;
  loginRefused(connected: ConnectedPeer, outage: ProviderOutage): void;
}

interface ExchangeOptions {
  readonly logins?: LoginObserver;
  readonly settings: () => { readonly credentialLifetimeMs: number; readonly selfSigned: boolean };
  readonly appraiser: Pick<Appraiser, 'appraise'>;
  readonly hardware: Pick<HardwareAppraiser, 'activate' | 'appraise'>;
  readonly statements: Pick<StatementAppraiser, 'appraise'>;
  readonly credentials: Credentials;
  readonly bind: BindBearerTokens;
  /** Durably records the approvers who act in a CI run with this evidence. @throws Failure */
  readonly recordActors: (attested: Attested) => Promise<readonly LoggedRecord[]>;
  readonly callerValidator: Pick<CallerValidator, 'rejectionReason'>;
  /** True for an operator, auditor or approver. `hasRule` is true for a workload named in an allow rule. */
  readonly hasRole: (spiffeId: string) => boolean;
  readonly hasRule: (caller: Caller) => boolean;
  /** True if the caller's rules allow nothing from its address, which it then also reports. */
  readonly stopsAtAddress: (caller: Caller, operation: string) => boolean;
  readonly evidence: { keep(workload: string, kind: string, bytes: Uint8Array): Promise<void> };
  readonly audit: Pick<AuditLog, 'append' | 'failure'>;
  /** Returns the leaf index of the current runtime manifest. */
  readonly generation: () => number;
  readonly now: () => number;
  readonly clock?: { staysExpired?(expiresAt: number): boolean };
}

export class CredentialExchange {
  readonly #options: ExchangeOptions;
  readonly #challenges = new Challenges();
  readonly #rateLimiter = new IssuanceRateLimiter();

  constructor(options: ExchangeOptions) {
    this.#options = options;
  }

  /** @throws Failure, which the router audits */
  async challenge(
    connected: ConnectedPeer,
    tpmKeys: Uint8Array,
  ): Promise<{ readonly challenge: Buffer } & Partial<TpmActivation>> {
    this.#admit(connected);
    // Issue first, so that the limit on a connection's unused challenges also limits its work for the verifier.
    const challenge = this.#challenges.issue(connected);
    if (tpmKeys.length === 0) return { challenge };
    const activation = this.#options.hardware.activate(tpmKeys, challenge, this.#options.now());
    return { challenge, ...(await this.#observed(connected, activation)) };
  }

  /** @throws Failure, which the router audits; AuditError */
  async attest(
    connected: ConnectedPeer,
    request: AttestRequest__Output,
  ): Promise<ReturnType<Credentials['issue']> & { readonly ignoredStatements: readonly string[] }> {
    const { credentials, audit, evidence } = this.#options;
    this.#admit(connected);
    this.#challenges.take(connected, request.challenge);
    const jkt = verifyKeyPossession(connected, request);
    const { content, appraisals, measured, ignoredStatements } = await this.#observed(
      connected,
      this.#appraise(connected, request, jkt),
    );
    const { spiffeId } = content;
    if (this.#options.hasRole(spiffeId))
      throw new Failure(
        'EVIDENCE_WRONG_HOLDER',
        `${spiffeId} is an operator, auditor or approver: these roles must use their X.509-SVID and cannot get a credential`,
      );
    // Issue now to detect a freeze or oversize before consuming tokens. Rebindable ones cause a reissue below.
    let issued = credentials.issue(content);
    const { publicKey } = clientCertificateOf(connected);
    this.#requireValidCaller(connected, withKey(issued.identity, publicKey));
    this.#requireOwnNetwork({ identity: withKey(issued.identity, publicKey), peer: connected.peer });
    this.#rateLimiter.check(spiffeId, performance.now());
    if (audit.failure !== undefined) throw audit.failure;

    const { rows, moved } = await this.#options.bind(appraisals, spiffeId, jkt);
    // Do not rely on the row's `pod`: the row may predate enabling `rebind`.
    const movable = rows.filter(({ digest }) =>
      appraisals.some((one) => one.rebind !== undefined && one.evidence.digest === digest),
    );
    for (const row of movable) credentials.supersede(row);
    if (movable.length > 0)
      issued = credentials.issue({
        ...content,
        bindings: movable.map(({ digest, number }) => [digest, number]),
      });
    const caller = { identity: withKey(issued.identity, publicKey), peer: connected.peer };
    this.#rateLimiter.count(spiffeId, this.#options.hasRule(caller), performance.now());

    const actors = await this.#options.recordActors(content.attested);
    const entry = {
      kind: 'attestation',
      ...callerFields(caller),
      decision: 'allow',
      generation: this.#options.generation(),
    } as const;
    const detail = {
      certificate: content.certificate,
      jkt,
      boundTo: request.bindToKey ? 'key' : 'certificate',
      notAfter: new Date(content.notAfter).toISOString(),
      bound: [...rows, ...actors].map((row) => ({ ...row })),
      ...(ignoredStatements.length > 0 && { ignoredStatements: ignoredStatements.length }),
      // With `jkt`, it lets an auditor recompute the value that the hardware signed.
      ...(measured.some((one) => isHardware(one.evidence.kind)) && {
        challenge: Buffer.from(request.challenge).toString('hex'),
      }),
    };
    await Promise.all([
      audit.append({ ...entry, operation: 'Attestation.Attest', detail }),
      ...moved.map((digest) => audit.append({ ...entry, operation: 'rebind', detail: { evidence: digest } })),
      ...[...appraisals, ...measured].map((one) => evidence.keep(spiffeId, one.evidence.kind, one.keptBytes)),
      connected.identity && evidence.keep(spiffeId, 'x509-svid', clientCertificateOf(connected).der),
    ]);
    this.#requireValidCaller(connected, caller.identity);
    this.#options.logins?.loggedIn(caller.identity);
    return { ...issued, ignoredStatements };
  }

  async #observed<T>(connected: ConnectedPeer, appraisal: Promise<T>): Promise<T> {
    try {
      return await appraisal;
    } catch (error) {
      if (error instanceof ProviderFailure) this.#options.logins?.loginRefused(connected, error.outage);
      throw error;
    }
  }

  #admit(connected: ConnectedPeer): void {
    if (connected.identity !== undefined) this.#requireValidCaller(connected, connected.identity);
    else if (!this.#options.settings().selfSigned)
      throw new Failure('SVID_UNTRUSTED', '`attestation.self_signed` is off: connect with an X.509-SVID');
  }

  #requireValidCaller(connected: ConnectedPeer, identity: WorkloadIdentity): void {
    const rejectionReason = this.#options.callerValidator.rejectionReason({ ...connected, identity });
    if (rejectionReason !== undefined)
      throw new MeasuredFailure(
        attestedOf(identity).evidence,
        rejectionReason.reason,
        rejectionReason.message,
        {
          metadata: { workload: identity.spiffeId.id },
        },
      );
  }

  /**
   * A copy must use neither the original's allowance nor its bearer tokens. Under delegation, only the actor's rules
   * count here: the subject's apply to each key use.
   */
  #requireOwnNetwork(caller: Caller): void {
    if (!this.#options.stopsAtAddress(caller, 'Attestation.Attest')) return;
    const workload = caller.identity.spiffeId.id;
    const address = hostOfPeer(caller.peer) || 'an unknown address';
    throw new MeasuredFailure(
      attestedOf(caller.identity).evidence,
      'POLICY_DENIED',
      `no rule lets ${workload} work from ${address}, so it gets no credential there: ask an operator to add this network to its rules`,
      { metadata: { workload } },
    );
  }

  async #appraise(
    connected: ConnectedPeer,
    { challenge, evidence, subjectToken, bindToKey, statementSubject }: AttestRequest__Output,
    jkt: string,
  ): Promise<{
    readonly content: CredentialContent;
    readonly appraisals: readonly Appraisal[];
    readonly measured: readonly HardwareAppraisal[];
    readonly ignoredStatements: readonly string[];
  }> {
    const { appraiser, hardware, statements, now, settings } = this.#options;
    const { sha256, publicKey } = clientCertificateOf(connected);
    const svid = connected.identity;
    const holder = { jkt, certificateSha256: sha256 };
    const own: Appraisal[] = [];
    // Appraise sequentially, so that an unauthenticated peer's first invalid item stops the work.
    for (const { kind, content } of evidence)
      if (!isHardware(kind) && kind !== 'statement')
        own.push(await appraiser.appraise({ kind, content, role: 'workload', ...holder, now: now() }));
    let spiffeId = (svid ?? own[0])?.spiffeId.id;
    const measured: HardwareAppraisal[] = [];
    for (const { kind, content } of evidence) {
      if (!isHardware(kind)) continue;
      // Otherwise a rule could see the EK of one machine and the PCRs of another.
      if (measured.some((one) => one.evidence.kind === kind))
        throw new Failure('EVIDENCE_INVALID', `send at most one piece of ${kind} evidence`);
      const needsIdentity = spiffeId === undefined;
      const one = await hardware.appraise({ kind, content, challenge, jkt, needsIdentity, now: now() });
      spiffeId ??= one.spiffeId?.id;
      measured.push(one);
    }
    if (spiffeId === undefined)
      throw new Failure(
        'EVIDENCE_INVALID',
        measured[0] === undefined
          ? 'a self-signed certificate is not evidence: send a JWT-SVID or an OIDC token'
          : `${measured[0].evidence.issuer} has no \`spiffe_id\`, so it names no workload: also present an SVID or a JWT`,
      );
    const other = own.find((one) => one.spiffeId.id !== spiffeId);
    if (other !== undefined)
      throw new Failure(
        'EVIDENCE_WRONG_HOLDER',
        `all evidence must name one workload, and this names ${spiffeId} and ${other.spiffeId.id}`,
      );
    const subject = subjectToken
      ? await appraiser.appraise({
          kind: subjectToken.kind,
          content: subjectToken.content,
          role: 'subject',
          actor: spiffeId,
          ...holder,
          now: now(),
        })
      : undefined;
    const appraisals = subject === undefined ? own : [...own, subject];
    if (new Set(appraisals.map((one) => one.evidence.digest)).size < appraisals.length)
      throw new Failure('EVIDENCE_INVALID', 'the same evidence was sent twice');
    // Statements are public, so they are appraised only after other evidence has established the identity.
    const signed = evidence.flatMap(({ kind, content }) => (kind === 'statement' ? [content] : []));
    const identity = JSON.stringify([spiffeId, [...own, ...measured].map((one) => one.evidence.claims)]);
    const stated = await statements.appraise(signed, statementSubject, identity, now());
    measured.push(...stated.appraisals);
    if (appraisals.some(({ expiresAt }) => this.#options.clock?.staysExpired?.(expiresAt)))
      throw new Failure('EVIDENCE_EXPIRED', 'the token expired before the clock was set back');
    const notBefore = Math.floor(now());
    const ends = [notBefore + settings().credentialLifetimeMs, svid?.credential.notAfter, subject?.expiresAt];
    const content: CredentialContent = {
      spiffeId,
      attested: {
        evidence: [
          ...(svid === undefined ? [] : attestedOf(svid).evidence),
          ...[...own, ...measured].map((one) => one.evidence),
        ],
        onBehalfOf: subject && {
          subject: subject.spiffeId.id,
          priorActors: subject.priorActors,
          evidence: subject.evidence,
        },
      },
      notBefore,
      notAfter: Math.floor(Math.min(...ends.filter((end) => end !== undefined))),
      certificate: sha256,
      aliases: svid?.credential.aliases ?? [],
      jkt,
      key: bindToKey ? publicKey.export({ format: 'der', type: 'spki' }).toString('base64') : undefined,
      authority: svid?.credential.authority,
      authorityKeys: svid?.credential.authorityKeys,
      lineage: svid?.credential.lineage,
      signers: [...appraisals, ...measured].map(({ signer }) => signer),
      bindings: [],
    };
    return { content, appraisals, measured, ignoredStatements: stated.ignored };
  }
}

/** Verifies `key_signature` with the client certificate's key and returns its thumbprint. @throws Failure */
function verifyKeyPossession(connected: ConnectedPeer, request: AttestRequest__Output): string {
  if (request.evidence.filter(({ kind }) => kind !== 'statement').length > MAX_EVIDENCE)
    throw new Failure('EVIDENCE_INVALID', `at most ${MAX_EVIDENCE} pieces of evidence are appraised`);
  const { publicKey } = clientCertificateOf(connected);
  const alg = algorithmOfKey(publicKey)?.alg;
  if (alg === undefined)
    throw new Failure('PROOF_INVALID', `the key of the client certificate must be ${WORKLOAD_KEYS}`);
  if (!verifyWithKey(publicKey, attestSigningInput(request), request.keySignature))
    throw new Failure(
      'PROOF_INVALID',
      `key_signature is not a valid ${alg} signature over this request with the key of the client certificate`,
    );
  return keyThumbprint(publicKey);
}

/** Returns the attestation result behind an identity: the one in its credential, or one built from its X.509-SVID. */
export function attestedOf({ spiffeId, credential }: WorkloadIdentity): Attested {
  if (credential.type === 'issued') return credential.attested;
  const facts = evidenceOf(spiffeId.id, { evidence: ['x509-svid'], svidIssuedAt: credential.notBefore });
  return { evidence: facts.map((one) => ({ ...one, sub: spiffeId.id, digest: credential.sha256 })) };
}
