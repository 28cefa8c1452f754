/**
 * Issues and verifies stateless credentials. The format is `lmc1.CONTENT.MAC`: JSON and its HMAC-SHA-256, both in
 * base64url. The MAC key exists only in the broker's memory.
 */

import { createHmac, createPublicKey, hash, type KeyObject, randomBytes, timingSafeEqual } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { type Attested, hasManySubjects } from '../../../policy/names/attested.ts';
import { BoundedMap } from '../../../policy/names/bounded-map.ts';
import { parseSpiffeId } from '../../../policy/names/spiffe-id.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { ConnectedPeer } from '../caller.ts';
import { credentialExpired, credentialRevoked } from '../caller-validator.ts';
import { credentialKeyOf } from '../credential-key.ts';
import type { Lineage, WorkloadIdentity } from '../identity.ts';
import { clientCertificateOf } from './holder.ts';

/** Credentials survive an upgrade, so change this prefix whenever a `CredentialContent` field that affects decisions changes. */
const PREFIX = 'lmc1.';
const MAC_LENGTH = 43;
/** The gateway's limit for `lastmile-credential`. */
const MAX_LENGTH = 8192;
const MAX_AHEAD_MS = 60_000;
/** Number of parsed credentials to cache, at about 4 kB each. */
const CACHE_SIZE = 4096;

export interface CredentialContent {
  readonly spiffeId: string;
  readonly attested: Attested;
  /** Milliseconds since the epoch. */
  readonly notBefore: number;
  readonly notAfter: number;
  /**
   * Hex SHA-256 of the client certificate used for Attest. Without `key`, the credential is bound to this certificate
   * (RFC 8705, section 3).
   */
  readonly certificate: string;
  /** `aliases` of that certificate, if it is an X.509-SVID. */
  readonly aliases: readonly string[];
  /** The thumbprint (RFC 7638) of that certificate's key. */
  readonly jkt: string;
  /** Base64 SubjectPublicKeyInfo. If set, the credential is valid on any connection with a proof by this key. */
  readonly key: string | undefined;
  /** The `authority` of the X.509-SVID in the evidence, if any. */
  readonly authority: string | undefined;
  /** That SVID's `authorityKeys`, used only for auditing. Credentials that predate this field lack it. */
  readonly authorityKeys?: readonly string[] | undefined;
  /** That SVID's `lineage`. Credentials that predate this field lack it, and last until they expire. */
  readonly lineage?: Lineage | undefined;
  /** `Appraisal.signer` of all other evidence. */
  readonly signers: readonly string[];
  /** The digest and binding number of each bearer token that can be rebound. */
  readonly bindings: readonly (readonly [string, number])[];
}

/** State passed as JSON to the new process during an upgrade. */
export interface CredentialHandover {
  readonly secret: string;
  readonly latestEnd: number;
  readonly rebound: readonly (readonly [string, Rebound])[];
}

interface Rebound {
  readonly number: number;
  readonly until: number;
}

interface ParsedCredential {
  readonly identity: WorkloadIdentity;
  readonly boundKey: KeyObject | undefined;
  readonly certificate: string;
}

interface CredentialsOptions {
  readonly now: () => number;
  readonly allowsSelfSigned: () => boolean;
  readonly isSignerTrusted: (signer: string) => boolean;
  readonly subjectsOf: (statement: string) => ReadonlySet<string> | undefined;
  readonly isAuthorityTrusted: (trustDomain: string, sha256: string) => boolean;
}

/** Adds the digest of the key that the identity's credential is bound to. */
export function withKey(identity: WorkloadIdentity, key: KeyObject): WorkloadIdentity {
  return { ...identity, credential: { ...identity.credential, keySha256: credentialKeyOf(key) } };
}

export class Credentials {
  readonly #options: CredentialsOptions;
  readonly #cache = new LRUCache<string, ParsedCredential>({ max: CACHE_SIZE });
  #secret: Buffer = randomBytes(32);
  /** Keyed by bearer token digest, least recently rebound first. */
  #rebound = new BoundedMap<string, Rebound>(Infinity);
  #latestExpiry = 0;

  constructor(options: CredentialsOptions) {
    this.#options = options;
  }

  /** @throws Failure EVIDENCE_INVALID if the credential would be too long */
  issue(content: CredentialContent): { readonly text: string; readonly identity: WorkloadIdentity } {
    const body = `${PREFIX}${Buffer.from(JSON.stringify(content)).toString('base64url')}.`;
    const text = body + this.#mac(body);
    if (text.length > MAX_LENGTH)
      throw new Failure(
        'EVIDENCE_INVALID',
        `the recorded claims do not fit into a credential of ${MAX_LENGTH} bytes: send less evidence, or shorten the issuer's \`record\` list`,
      );
    this.#latestExpiry = Math.max(this.#latestExpiry, content.notAfter);
    return { text, identity: this.#identityOf(content, text) };
  }

  #identityOf(content: CredentialContent, text: string): WorkloadIdentity {
    const { attested, notBefore, notAfter, authority, certificate, jkt } = content;
    const spiffeId = parseSpiffeId(content.spiffeId);
    const digestFor = (subject = '') => hash('sha256', `${jkt} ${spiffeId.id} ${subject}`);
    const revocation = () => this.#revocation(content, spiffeId.trustDomain);
    return {
      spiffeId,
      credential: {
        type: 'issued',
        sha256: digestFor(attested.onBehalfOf?.subject),
        aliases: [hash('sha256', text), certificate, ...content.aliases, digestFor()],
        notBefore,
        notAfter,
        authority,
        authorityKeys: content.authorityKeys,
        lineage: content.lineage,
        attested,
        revocation,
        ...(attested.evidence.some(hasManySubjects) && { subjectsOf: this.#options.subjectsOf }),
      },
    };
  }

  /** `CallerValidator` checks freezes and revocation, again just before key use. @throws Failure CREDENTIAL_* */
  open(text: string, connected: ConnectedPeer): ParsedCredential {
    const opened = this.#cache.get(text) ?? this.#read(text);
    const { spiffeId, credential } = opened.identity;
    if (opened.boundKey === undefined && opened.certificate !== clientCertificateOf(connected).sha256)
      throw new Failure('CREDENTIAL_WRONG_HOLDER', 'the credential is bound to another client certificate', {
        metadata: { workload: spiffeId.id, credential: credential.sha256 },
      });
    const now = this.#options.now();
    if (now >= credential.notAfter) throw credentialExpired();
    // It was issued by a fast clock that has since been corrected, and would outlast its lifetime.
    if (credential.notBefore > now + MAX_AHEAD_MS) throw credentialExpired();
    if (connected.identity === undefined && !this.#options.allowsSelfSigned())
      throw credentialRevoked('`attestation.self_signed` is off');
    // An X.509-SVID whose subject equals its issuer looks self-signed once its chain stops verifying.
    if (
      connected.identity === undefined &&
      opened.boundKey === undefined &&
      credential.authority !== undefined
    )
      throw credentialRevoked('its X.509-SVID is no longer accepted');
    if (credential.keySha256 !== undefined) return opened;
    // The text does not name the key of a certificate. The connection does, now that its certificate has matched.
    const key = opened.boundKey ?? clientCertificateOf(connected).publicKey;
    const completed = { ...opened, identity: withKey(opened.identity, key) };
    this.#cache.set(text, completed);
    return completed;
  }

  /** Revokes every credential issued under an earlier binding of this bearer token. */
  supersede({ digest, number, expires }: { digest: string; number: number; expires: number }): void {
    if (number <= (this.#rebound.get(digest)?.number ?? 0)) return;
    const now = this.#options.now();
    for (let oldest = this.#rebound.oldest(); oldest !== undefined; oldest = this.#rebound.oldest()) {
      const [old, { until }] = oldest;
      if (until > now) break;
      this.#rebound.delete(old);
    }
    this.#rebound.delete(digest);
    this.#rebound.set(digest, { number, until: Math.max(this.#latestExpiry, expires) });
  }

  /** Exports the state for an upgrade. Call it after this broker has stopped serving requests. */
  handOver(): CredentialHandover {
    return {
      secret: this.#secret.toString('base64'),
      latestEnd: this.#latestExpiry,
      rebound: [...this.#rebound],
    };
  }

  /** Imports the previous process's state. Call it before serving the first request. */
  takeOver({ secret, latestEnd, rebound }: CredentialHandover): void {
    this.#secret = Buffer.from(secret, 'base64');
    this.#latestExpiry = latestEnd;
    // In a cluster, keep the rebinds that other brokers made while neither process was watching for them.
    const since = this.#rebound;
    this.#rebound = new BoundedMap(Infinity);
    for (const [digest, binding] of rebound) this.#rebound.set(digest, binding);
    for (const [digest, { number, until }] of since) this.supersede({ digest, number, expires: until });
  }

  #revocation(
    { key, authority, signers, bindings, attested }: CredentialContent,
    trustDomain: string,
  ): string | undefined {
    const { isSignerTrusted, isAuthorityTrusted, subjectsOf } = this.#options;
    if (bindings.some(([digest, number]) => number < (this.#rebound.get(digest)?.number ?? 0)))
      return 'its bearer token was bound to another key';
    if (!signers.every((signer) => isSignerTrusted(signer)))
      return 'the issuer of its evidence was changed or removed, or has withdrawn the signing key';
    if (attested.evidence.some((one) => hasManySubjects(one) && subjectsOf(one.digest) === undefined))
      return 'the broker no longer holds the subjects of its statement';
    // Without `key`, the X.509-SVID belongs to the connection, which is revalidated whenever a bundle changes.
    if (key !== undefined && authority !== undefined && !isAuthorityTrusted(trustDomain, authority))
      return 'the authority of its X.509-SVID was removed from the trust bundle';
    return undefined;
  }

  /** Verifies the MAC before parsing, and as text, because another encoding would evade a freeze by digest. */
  #read(text: string): ParsedCredential {
    const body = text.slice(0, -MAC_LENGTH);
    const mac = Buffer.from(text.slice(-MAC_LENGTH));
    const isShaped = text.length <= MAX_LENGTH && body.startsWith(PREFIX) && mac.length === MAC_LENGTH;
    if (!isShaped || !timingSafeEqual(mac, Buffer.from(this.#mac(body))))
      throw new Failure(
        'CREDENTIAL_INVALID',
        'the credential is corrupt, from another broker, or from before a restart: attest again',
      );
    const content = JSON.parse(
      Buffer.from(body.slice(PREFIX.length, -1), 'base64url').toString(),
    ) as CredentialContent;
    const { key, certificate } = content;
    const opened = {
      identity: this.#identityOf(content, text),
      boundKey:
        key === undefined
          ? undefined
          : createPublicKey({ key: Buffer.from(key, 'base64'), format: 'der', type: 'spki' }),
      certificate,
    };
    this.#cache.set(text, opened);
    return opened;
  }

  #mac(body: string): string {
    return createHmac('sha256', this.#secret).update(body).digest('base64url');
  }
}
