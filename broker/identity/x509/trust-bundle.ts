/** Parses and looks up the X.509 authorities of trust domains. */

import { hash, type KeyObject, X509Certificate } from 'node:crypto';
import { type PemPurpose, pemCertificates, unusedSuffix } from '../../common/text/pem.ts';
import { IdentityError } from '../identity.ts';

/** Bundles are never merged across trust domains (SPIFFE_Trust_Domain_and_Bundle.md, section 6.2). */
export interface TrustBundle {
  readonly trustDomain: string;
  /** If empty, no identity in this trust domain is accepted. */
  readonly roots: readonly X509Certificate[];
  /** The people CA. Its keys can vouch only for IDs below `prefix`, and for none without it, even through `roots`. */
  readonly people?:
    | { readonly roots: readonly X509Certificate[]; readonly prefix?: string | undefined }
    | undefined;
  readonly renewal?: RenewalTrust | undefined;
}

/** The renewal CA. On the control listener, it has `keys` but no roots or workloads. */
export interface RenewalTrust {
  /** The keys of all its versions. They vouch for nobody through another authority. */
  readonly keys: readonly KeyObject[];
  readonly roots: readonly X509Certificate[];
  readonly workloads: ReadonlySet<string>;
}

/** One bundle for each trust domain that is served. */
export type TrustBundles = TrustBundle | readonly TrustBundle[];

export const MAX_ROOTS = 64;

/** Each text may hold several certificates. @throws IdentityError for none, too many, or an invalid one */
export function trustBundleFromPem(
  trustDomain: string,
  pem: string | readonly string[],
  purpose?: PemPurpose,
): TrustBundle {
  const { blocks, isCutOff, unused } = pemCertificates(typeof pem === 'string' ? [pem] : pem, purpose);
  if (isCutOff) throw new IdentityError('SVID_UNTRUSTED', 'trust bundle ends in the middle of a certificate');
  if (blocks.length === 0)
    throw new IdentityError('SVID_UNTRUSTED', `trust bundle has no PEM certificate${unusedSuffix(unused)}`);
  return trustBundleOf(trustDomain, blocks);
}

/** True if this trust domain's bundle contains the authority whose DER has the given hex SHA-256. */
export function hasAuthority(bundles: TrustBundles, trustDomain: string, authority: string): boolean {
  const bundle = bundleFor(bundles, trustDomain);
  if (bundle === undefined) return false;
  let known = digests.get(bundle);
  if (known === undefined) {
    known = new Set(
      [...bundle.roots, ...(bundle.renewal?.roots ?? [])].map(({ raw }) => hash('sha256', raw)),
    );
    digests.set(bundle, known);
  }
  return known.has(authority);
}

const digests = new WeakMap<TrustBundle, ReadonlySet<string>>();

export function bundleFor(bundles: TrustBundles, trustDomain: string): TrustBundle | undefined {
  return ('roots' in bundles ? [bundles] : bundles).find((bundle) => bundle.trustDomain === trustDomain);
}

/** Takes one PEM or DER certificate per item. @throws IdentityError for too many, or an unparsable one */
export function trustBundleOf(trustDomain: string, certificates: readonly (string | Buffer)[]): TrustBundle {
  if (certificates.length > MAX_ROOTS) {
    throw new IdentityError('SVID_UNTRUSTED', `trust bundle has more than ${MAX_ROOTS} certificates`);
  }
  const roots = certificates.map((certificate, i) => {
    try {
      const root = new X509Certificate(certificate);
      // OpenSSL parses the key lazily, so force it here.
      void root.publicKey;
      return root;
    } catch (cause) {
      throw new IdentityError('SVID_UNTRUSTED', `certificate ${i + 1} of the trust bundle cannot be read`, {
        cause,
      });
    }
  });
  return { trustDomain, roots };
}
