/** What the broker tells the publication gateway of certificates: only what has changed, one bounded piece at a time. */

/** The identifier of RFC 9773, section 4.1; the validity, in milliseconds of the Unix epoch; whether it is revoked. */
export type PublishedCertificate = readonly [
  id: string,
  notBefore: number,
  notAfter: number,
  isRevoked: boolean,
];

export type CertificateUpdate =
  /** The next part of a CRL's DER. With the last one it takes the place of what is served at `path`. */
  | { readonly kind: 'crl'; readonly path: string; readonly base64: string; readonly isLast: boolean }
  | {
      readonly kind: 'state';
      /** The broker's time, milliseconds of the Unix epoch. */
      readonly now: number;
      /** Paths of the CRLs that still hold: all others are withdrawn. */
      readonly crls: readonly string[];
      /** Issued or revoked since the last update. */
      readonly certificates: readonly PublishedCertificate[];
      /** With these the gateway has all that there are. */
      readonly isComplete: boolean;
      /** Key identifiers, base64url, of the issuers whose certificates are all to be renewed at once. */
      readonly renewNow: readonly string[];
    };

/**
 * The way to one process of the gateway, for one update at a time. Resolves when the update is served, to how many certificates
 * that process has had no room for; to undefined when it has ended.
 */
export type CertificateOutlet = (update: CertificateUpdate) => Promise<number | undefined>;
