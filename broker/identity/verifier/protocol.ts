/** What the broker and the verifier's process say to each other. Every payload is JSON. */

import type { IssuerKey } from '../jwt/jwks.ts';
import type { Issuer } from '../oidc/issuer.ts';
import type { AppraisalRequest } from './appraiser.ts';

export const VerifierFrame = {
  /** To the verifier: forget all authorities. A `Trust` follows for each that is in force. */
  Forget: 1,
  /** To the verifier: an `Authority`. */
  Trust: 2,
  /** To the verifier: a `Question`. */
  Ask: 3,
  /** To the broker: it has dropped its privileges. */
  Ready: 4,
  /** To the broker: an `Answer`, with the id of the question. */
  Answer: 5,
} as const;

/** Somebody whose signature on a JWT counts: an OIDC issuer, or a trust domain. */
export interface Authority {
  /** The issuer's name, or the trust domain. */
  readonly name: string;
  readonly audience: string;
  /** Undefined: a trust domain, which signs JWT-SVIDs. */
  readonly issuer: Issuer | undefined;
  readonly keys: readonly (IssuerKey & { readonly signer: string })[];
}

export interface Question extends Omit<AppraisalRequest, 'content'> {
  readonly kind: 'jwt-svid' | 'oidc';
  /** The bytes as Latin-1. */
  readonly content: string;
}

/** What a JWT shows. The broker adds what it knows itself: issuer, strength, digest. */
export interface Shown {
  readonly signer: string;
  readonly spiffeId: string;
  readonly sub: string;
  readonly claims: Readonly<Record<string, string>>;
  readonly issuedAt: number;
  readonly expiresAt: number;
  readonly isBearer: boolean;
  readonly priorActors: readonly string[];
}

export type Answer =
  | Shown
  | { readonly reason: string; readonly message: string }
  /** The name of an issuer or a trust domain, none of whose keys fits: it may have a new one. */
  | { readonly unknownKeyOf: string };

export const MAX_JWT_SVID_LIFETIME_MS = 86_400_000;
