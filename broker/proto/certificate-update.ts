/** Defines the incremental, size-limited certificate updates that the broker sends to the publication gateway. */

/** `id` is the identifier of RFC 9773, section 4.1. The times are milliseconds since the epoch. */
export type PublishedCertificate = readonly [
  id: string,
  notBefore: number,
  notAfter: number,
  isRevoked: boolean,
];

export type CertificateUpdate =
  /** The next chunk of a DER CRL. After the last chunk, the CRL replaces the one served at `path`. */
  | { readonly kind: 'crl'; readonly path: string; readonly base64: string; readonly isLast: boolean }
  | {
      readonly kind: 'state';
      /** The broker's time, in milliseconds since the epoch. */
      readonly now: number;
      /** Paths of the CRLs that are still valid. The gateway withdraws all others. */
      readonly crls: readonly string[];
      /** Certificates issued or revoked since the last update. */
      readonly certificates: readonly PublishedCertificate[];
      /** True if the gateway has every certificate after this update. */
      readonly isComplete: boolean;
      /** Base64url key identifiers of the issuers whose certificates should all be renewed immediately. */
      readonly renewNow: readonly string[];
    };

/**
 * Only one update may be in flight. Resolves once it is served, with the number of certificates that exceeded the
 * gateway's capacity, or with undefined if the process has exited.
 */
export type SendCertificateUpdate = (update: CertificateUpdate) => Promise<number | undefined>;
