/** Builds the requests for typed signing, in which the broker constructs the document so that rules can inspect it. */

import { pastedDer } from '../common/text/pem.ts';
import type { SignCertificateRequest } from '../proto/gen/lastmile/v1/SignCertificateRequest.ts';
import type { SignDsseRequest } from '../proto/gen/lastmile/v1/SignDsseRequest.ts';
import type { SignJwtRequest } from '../proto/gen/lastmile/v1/SignJwtRequest.ts';
import type { SignSshCertificateRequest } from '../proto/gen/lastmile/v1/SignSshCertificateRequest.ts';
import { checkedBytes, checkedObject, checkedString } from './transport/arguments.ts';
import { invalidRequest } from './transport/errors.ts';
import { checkedPayload } from './transport/payload.ts';

interface TypedKey {
  readonly key: string;
  /** Pins a key version. Defaults to the active version. */
  readonly version?: number;
  /** The JOSE algorithm. Optional if the key has only one. */
  readonly algorithm?: string;
}

/** Claims that the broker completes, or a finished payload if the rule sets `jwt.finishedPayload`. */
type JwtContent =
  | {
      /** An object or UTF-8 JSON, at most 16 KiB. Omit `iat`, `exp`, `jti` and `nbf`, which the broker controls. */
      readonly claims: Readonly<Record<string, unknown>> | Uint8Array;
      /** The time from `iat` to `exp`: 1 second to 366 days. */
      readonly lifetimeSeconds: number;
      /** `now` sets `nbf` to the signing time, and `none` omits it. Defaults to the rule's setting, or else `none`. */
      readonly notBefore?: 'now' | 'none';
      readonly payload?: never;
    }
  | {
      /** A UTF-8 JSON object with `exp`, at most 16 KiB, signed unchanged. The broker checks `iat`, `nbf` and `exp`. */
      readonly payload: Uint8Array | string;
      readonly claims?: never;
      readonly lifetimeSeconds?: never;
      readonly notBefore?: never;
    };

/** The input of `signJwt`. */
export type SignJwtInput = TypedKey &
  JwtContent & {
    /** The `typ` header parameter, such as `at+jwt`. Defaults to `JWT`. */
    readonly type?: string;
    /** Sets `kid` to the SHA-256 of the SubjectPublicKeyInfo, as Kubernetes does. */
    readonly spkiKid?: boolean;
    /** A DER certificate of the signing key. Adds the headers `x5t` and `x5t#S256`. */
    readonly certificate?: Uint8Array;
    /** Adds the public key as the header `jwk`, for DPoP (RFC 9449). */
    readonly embedJwk?: boolean;
  };

/** What to certify: a CSR, which proves possession, or a bare public key if the certificate profile allows one. */
export type CertificateApplicant =
  | {
      /** A PKCS#10 request, as DER bytes or a PEM string. */
      readonly csr: Uint8Array | string;
      readonly publicKey?: never;
    }
  | {
      readonly csr?: never;
      /** A SubjectPublicKeyInfo, as DER bytes or a PEM string. `self` certifies the signing key. */
      readonly publicKey: Uint8Array | string;
      /** Such as `[{type: 'CN', value: 'api'}]`. */
      readonly subject?: readonly { readonly type: string; readonly value: string }[];
      readonly dnsNames?: readonly string[];
      readonly uris?: readonly string[];
      readonly emailAddresses?: readonly string[];
      readonly ipAddresses?: readonly string[];
      /** With `self`, selects the signing key by its RFC 7638 thumbprint if each token has its own key pair. */
      readonly kid?: string;
    };

/** The input of `signCertificate`. */
export type SignCertificateInput = TypedKey &
  CertificateApplicant & {
    /** The name of one of the policy's `certificateProfiles`. */
    readonly profile: string;
    /** Defaults to the certificate profile's lifetime. */
    readonly lifetimeSeconds?: number;
  };

/** The input of `signDsse`. */
export type SignDsseInput = TypedKey & {
  /** Such as `application/vnd.in-toto+json`. */
  readonly payloadType: string;
  /** 1 byte to 512 KiB. Bytes and strings are signed unchanged; an object is serialised as JSON. */
  readonly payload: Uint8Array | string | Readonly<Record<string, unknown>>;
};

/** The input of `signSshCertificate`. `key` names the CA's key. */
export type SignSshCertificateInput = TypedKey & {
  /** The key to certify, as the text of an OpenSSH .pub file. */
  readonly publicKey: string;
  /** Defaults to `user`. */
  readonly type?: 'user' | 'host';
  /** The user or host names that may use the certificate: at least one, without wildcards. */
  readonly principals: readonly string[];
  /** The time until expiry: 1 second to 366 days. */
  readonly lifetimeSeconds: number;
  /** The identifier that sshd logs. Defaults to the caller's SPIFFE ID. */
  readonly keyId?: string;
  /** Each is `NAME` or `NAME=VALUE`, such as `permit-pty`. There are none by default. */
  readonly extensions?: readonly string[];
  /** Each is `NAME` or `NAME=VALUE`, such as `source-address=10.0.0.0/8`. */
  readonly criticalOptions?: readonly string[];
};

export function jwtMessage(input: SignJwtInput): SignJwtRequest {
  const { claims, payload, lifetimeSeconds, type = '', notBefore = '' } = checkedObject(input, 'input');
  const header = {
    type,
    ...(input.certificate !== undefined && { certificate: checkedPayload(input.certificate, 'certificate') }),
    ...(input.embedJwk && { embedJwk: true }),
    ...(input.spkiKid && { spkiKid: true }),
  };
  if (payload !== undefined) {
    if ((claims ?? lifetimeSeconds ?? input.notBefore) !== undefined)
      throw invalidRequest(
        '`payload` has its own claims and times: omit `claims`, `lifetimeSeconds` and `notBefore`',
      );
    return { ...keyOf(input), payload: checkedPayload(payload, 'payload'), ...header };
  }
  return { ...keyOf(input), claims: checkedPayload(claims, 'claims'), lifetimeSeconds, ...header, notBefore };
}

/** @throws LastmileError REQUEST_INVALID if a string is not PEM of the expected type */
export function certificateMessage(input: SignCertificateInput): SignCertificateRequest {
  const common = {
    ...keyOf(input),
    profile: input.profile,
    lifetimeSeconds: input.lifetimeSeconds ?? 0,
  };
  if (input.csr !== undefined) return { ...common, csr: der(input.csr, 'CERTIFICATE REQUEST') };
  const { publicKey, subject, dnsNames, uris, emailAddresses, ipAddresses, kid } = input;
  // On the wire, an empty key makes the signing key certify itself. Allow that only for an explicit `self`.
  const spki =
    publicKey === 'self' ? new Uint8Array() : checkedBytes(der(publicKey, 'PUBLIC KEY'), 'publicKey');
  if (spki.length === 0 && publicKey !== 'self') throw invalidRequest('`publicKey` is empty');
  const applicant = { spki, subject, dnsNames, uris, emailAddresses, ipAddresses, kid };
  return { ...common, publicKey: applicant } as SignCertificateRequest;
}

export function dsseMessage(input: SignDsseInput): SignDsseRequest {
  return {
    ...keyOf(input),
    payloadType: input.payloadType,
    payload: checkedPayload(input.payload, 'payload'),
  };
}

/** @throws LastmileError REQUEST_INVALID for a private key, which must not leave the caller */
export function sshCertificateMessage(input: SignSshCertificateInput): SignSshCertificateRequest {
  const { publicKey, type, principals, lifetimeSeconds, keyId, extensions, criticalOptions } = checkedObject(
    input,
    'input',
  );
  if (/PRIVATE KEY-|^PuTTY-User-Key-File/.test(checkedString(publicKey, 'publicKey')))
    throw invalidRequest('the key to certify is a private key, and was not sent: use its .pub file');
  const terms = { publicKey, type, principals, lifetimeSeconds, keyId, extensions, criticalOptions };
  return { ...keyOf(input), ...terms } as SignSshCertificateRequest;
}

/** Encodes a DER certificate as PEM (RFC 7468). */
export function certificatePem(certificate: Uint8Array): string {
  const lines = Buffer.from(certificate)
    .toString('base64')
    .match(/.{1,64}/g);
  return `-----BEGIN CERTIFICATE-----\n${(lines ?? []).join('\n')}\n-----END CERTIFICATE-----\n`;
}

function keyOf(input: TypedKey): {
  key: string;
  version: number;
  algorithm: string;
} {
  const { key, version = 0, algorithm = '' } = checkedObject(input, 'input');
  return { key, version, algorithm };
}

function der(content: Uint8Array | string, label: string): Uint8Array {
  if (typeof content !== 'string') return content;
  // Older tools write `NEW CERTIFICATE REQUEST`, which OpenSSL still accepts.
  const [first] = pastedDer(content, label, `NEW ${label}`);
  if (first === undefined) throw invalidRequest(`the text is not PEM of a ${label}`);
  return first;
}
