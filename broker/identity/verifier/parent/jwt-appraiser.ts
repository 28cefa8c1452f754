/** Implements `Appraiser` for JWTs. It tracks trusted authorities and leaves all parsing to the verifier. */

import { hash } from 'node:crypto';
import { Failure } from '../../../common/errors/failure.ts';
import type { Reason } from '../../../proto/reasons.ts';
import { type IssuerKey, issuerKey } from '../../jwt/jwks.ts';
import type { JsonObject } from '../../jwt/strict-json.ts';
import type { Issuer } from '../../oidc/issuer.ts';
import type { JwksCache } from '../../oidc/jwks-cache.ts';
import type { Appraisal, AppraisalRequest, Appraiser } from '../appraiser.ts';
import type { Authority, VerifierRequest, VerifierResponse } from '../protocol.ts';
import { ProviderFailure } from '../provider-failure.ts';
import { toAppraisal } from './responses.ts';
import type { VerifierProcess } from './verifier-process.ts';

interface TrustedSources {
  /** The audience required in JWT-SVIDs. */
  readonly audience: string;
  readonly bundles: readonly {
    readonly trustDomain: string;
    readonly jwtAuthorities: readonly JsonObject[];
  }[];
  readonly issuers: readonly { readonly issuer: Issuer; readonly cache: JwksCache }[];
  /** Refreshes a trust domain's bundle, subject to a rate limit. Called when a JWT-SVID matches none of its keys. */
  readonly missedBundleKey?: (trustDomain: string) => Promise<void> | undefined;
  /** Returns the key in lastmile.yaml of a trust domain's bundle source, while that source fails. */
  readonly failingSourceOf?: (trustDomain: string) => string | undefined;
}

/** Fits 200 groups, which is Entra's limit, with names of 100 bytes. */
const MAX_JWT_BYTES = 32 * 1024;

export class JwtAppraiser implements Appraiser {
  readonly #verifier: Pick<VerifierProcess, 'trust' | 'ask'>;
  #trusted: TrustedSources = { audience: '', bundles: [], issuers: [] };
  #bySigner: ReadonlyMap<string, Authority> = new Map();

  constructor(verifier: Pick<VerifierProcess, 'trust' | 'ask'>) {
    this.#verifier = verifier;
  }

  /** Replaces the trusted authorities immediately. Call it again whenever a cache's keys change. */
  trust(trusted: TrustedSources): Promise<void> {
    const { audience, bundles, issuers } = trusted;
    const authorities = [
      ...bundles.map(({ trustDomain: name, jwtAuthorities }) =>
        withSigners(
          { name, audience, issuer: undefined },
          jwtAuthorities.flatMap((jwk) => issuerKey(jwk) ?? []),
        ),
      ),
      ...issuers.map(({ issuer, cache }) =>
        withSigners({ name: issuer.name, audience: issuer.audience, issuer }, cache.keys),
      ),
    ];
    this.#trusted = trusted;
    this.#bySigner = new Map(authorities.flatMap((one) => one.keys.map(({ signer }) => [signer, one])));
    return this.#verifier.trust(authorities);
  }

  isTrusted(signer: string): boolean {
    return this.#bySigner.has(signer);
  }

  async appraise({
    kind,
    content,
    role,
    actor,
    jkt,
    certificateSha256,
    now,
  }: AppraisalRequest): Promise<Appraisal> {
    if (kind !== 'jwt-svid' && kind !== 'oidc')
      throw new Failure(
        'EVIDENCE_INVALID',
        'the kind of evidence must be `jwt-svid` or `oidc`; a workload may also send `tpm`, `nitro`, `sgx`, `tdx` or `snp`',
      );
    if (content.length > MAX_JWT_BYTES)
      throw new Failure('EVIDENCE_INVALID', `the JWT is larger than ${MAX_JWT_BYTES} bytes`);
    const text = Buffer.from(content).toString('latin1');
    return await this.#ask({ kind, content: text, role, actor, jkt, certificateSha256, now }, true);
  }

  async #ask(query: VerifierRequest, mayRetry: boolean): Promise<Appraisal> {
    const trusted = this.#trusted;
    if ((query.kind === 'oidc' ? trusted.issuers : trusted.bundles).length === 0)
      throw new Failure(
        'EVIDENCE_UNTRUSTED',
        `this broker is not configured for evidence of the kind ${query.kind}`,
      );
    const answer = await this.#verifier.ask(query);
    if ('reason' in answer) throw refusalOf(answer);
    if ('signer' in answer) {
      const authority = this.#bySigner.get(answer.signer);
      if (authority !== undefined) return toAppraisal(answer, query, authority);
      // The issuer or its keys changed during verification.
      if (mayRetry) return await this.#ask(query, false);
      throw new Failure('EVIDENCE_UNTRUSTED', 'the key that signed the JWT is no longer trusted');
    }
    const name = answer.unknownKeyOf;
    const cache = this.#trusted.issuers.find(({ issuer }) => issuer.name === name)?.cache;
    if (mayRetry) await (query.kind === 'oidc' ? cache?.missed() : trusted.missedBundleKey?.(name));
    if (mayRetry && this.#trusted !== trusted) return await this.#ask(query, false);
    throw this.#unknownKey(name, query.kind, answer.claimedId);
  }

  #unknownKey(name: string, kind: VerifierRequest['kind'], claimedId: string | undefined): Failure {
    const unsigned = `no key of ${name} has signed the JWT`;
    const setting = this.#failingSource(name, kind);
    if (setting === undefined) return new Failure('EVIDENCE_UNTRUSTED', unsigned);
    const isOngoing = (): boolean => this.#failingSource(name, kind) !== undefined;
    const outage = { fault: 'keys-unavailable', provider: name, setting, claimedId, isOngoing } as const;
    if (kind === 'jwt-svid') return new ProviderFailure(outage, 'EVIDENCE_UNTRUSTED', unsigned);
    return new ProviderFailure(outage, 'EVIDENCE_UNVERIFIABLE', `the keys of ${name} are not available now`);
  }

  #failingSource(name: string, kind: VerifierRequest['kind']): string | undefined {
    if (kind === 'jwt-svid') return this.#trusted.failingSourceOf?.(name);
    const cache = this.#trusted.issuers.find(({ issuer }) => issuer.name === name)?.cache;
    if (cache === undefined) return undefined;
    return cache.problem !== '' || cache.keys.length === 0 ? `attestation.issuers[${name}]` : undefined;
  }
}

function refusalOf({ reason, message, holder }: Extract<VerifierResponse, { reason: string }>): Failure {
  if (holder === undefined) return new Failure(reason as Reason, message);
  const { issuer, sub, user } = holder;
  return new Failure(reason as Reason, message, { metadata: { issuer, sub, ...(user && { user }) } });
}

/** Changing any setting changes the signer IDs, so that earlier evidence must be appraised again. */
function withSigners(settings: Omit<Authority, 'keys'>, keys: readonly IssuerKey[]): Authority {
  const ofSettings = hash('sha256', JSON.stringify(settings));
  const signer = ({ jwk }: IssuerKey) => hash('sha256', ofSettings + Object.entries(jwk).sort(), 'base64url');
  return { ...settings, keys: keys.map((key) => ({ ...key, signer: signer(key) })) };
}
