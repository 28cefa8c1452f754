/** Defines the JSON messages between the broker and the verifier process. */

import type { Measurements } from '../hardware/source.ts';
import type { IssuerKey } from '../jwt/jwks.ts';
import type { Issuer } from '../oidc/issuer.ts';
import type { AppraisalRequest } from './appraiser.ts';

export const VerifierFrame = {
  /** To the verifier: clear all authorities. One `Trust` frame follows for each active authority. */
  Forget: 1,
  /** To the verifier: an `Authority` or a `HardwareSource`. */
  Trust: 2,
  /** To the verifier: a `VerifierRequest` or a `HardwareRequest`. */
  Ask: 3,
  /** To the broker: the verifier has dropped its privileges. */
  Ready: 4,
  /** To the broker: a `VerifierResponse` or a `HardwareResponse`, with the request's id. */
  Answer: 5,
} as const;

/** A trusted JWT signer: an OIDC issuer or a trust domain. */
export interface Authority {
  /** The issuer's name, or the trust domain. */
  readonly name: string;
  readonly audience: string;
  /** Undefined for a trust domain, which signs JWT-SVIDs. */
  readonly issuer: Issuer | undefined;
  readonly keys: readonly (IssuerKey & { readonly signer: string })[];
}

export interface VerifierRequest extends Omit<AppraisalRequest, 'content'> {
  readonly kind: 'jwt-svid' | 'oidc';
  /** The bytes as Latin-1. */
  readonly content: string;
}

/** The verified contents of a JWT. The broker adds the issuer, strength and digest itself. */
export interface VerifiedJwt {
  readonly signer: string;
  readonly spiffeId: string;
  readonly sub: string;
  readonly claims: Readonly<Record<string, string>>;
  readonly issuedAt: number;
  readonly expiresAt: number;
  readonly isBearer: boolean;
  readonly priorActors: readonly string[];
}

/** Names the holder of an authentic JWT that was refused. It reaches only the error and the logs. */
export interface Holder {
  readonly issuer: string;
  readonly sub: string;
  /** From a recorded claim, because `sub` may be opaque. */
  readonly user?: string | undefined;
}

export type VerifierResponse =
  | VerifiedJwt
  | { readonly reason: string; readonly message: string; readonly holder?: Holder | undefined }
  /** Names an issuer or trust domain with no matching key. It may have published a new one. `claimedId` is unverified. */
  | { readonly unknownKeyOf: string; readonly claimedId?: string | undefined };

export interface HardwareRequest {
  /** The name of the source to appraise against. */
  readonly source: string;
  /** Base64 of the evidence or, without `binding`, of `tpm_keys`. */
  readonly content: string;
  /** Hex. Absent in a request for a TPM credential activation. */
  readonly binding?: string;
  /** For a TPM: hex of a secret that is unique to the challenge. */
  readonly seed: string;
  readonly now: number;
}

export type HardwareResponse =
  | Measurements
  /** Base64. */
  | { readonly credentialBlob: string; readonly encryptedSecret: string }
  | { readonly reason: string; readonly message: string };

export const MAX_JWT_SVID_LIFETIME_MS = 86_400_000;

/** The JSON size of `sub`, recorded claims and prior actors, which go into the credential and every entry. */
export const MAX_RECORDED_BYTES = 2304;

export function fitsRecord({
  sub,
  claims,
  priorActors,
}: Pick<VerifiedJwt, 'sub' | 'claims' | 'priorActors'>): boolean {
  return Buffer.byteLength(JSON.stringify([sub, claims, priorActors])) <= MAX_RECORDED_BYTES;
}
