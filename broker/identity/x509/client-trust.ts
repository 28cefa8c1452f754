/** Holds the bundles that a listener uses to verify clients, and selects the roots that OpenSSL can also use. */

import type { X509Certificate } from 'node:crypto';
import { pemCertificates } from '../../common/text/pem.ts';
import type { WorkloadIdentity } from '../identity.ts';
import { bundleFor, hasAuthority, type TrustBundle, trustBundleOf } from './trust-bundle.ts';

/** PEM roots of the broker's own trust domain and of federated ones. */
interface ClientRoots {
  readonly trustBundle: readonly string[];
  readonly people?: { readonly roots: readonly string[]; readonly prefix: string } | undefined;
  readonly federated?: readonly { readonly trustDomain: string; readonly roots: readonly string[] }[];
}

/**
 * OpenSSL has a single store and tries only the first root with a matching name, unless key identifiers distinguish
 * them. It therefore gets no federated or people roots, which could shadow a local root by copying its name, and no root that
 * shares its name with a different key. `verifyX509Svid` alone verifies chains under those roots; both verify all other
 * chains.
 */
export class ClientTrust {
  readonly bundles: readonly TrustBundle[];
  readonly forOpenSsl: TrustBundle;
  /** True if OpenSSL has every root, so that its rejection of a client is final. */
  readonly isAllInOpenSsl: boolean;

  constructor(trustDomain: string, { trustBundle, federated = [], people }: ClientRoots) {
    const own = {
      ...trustBundleOf(trustDomain, pemCertificates(trustBundle).blocks),
      people: people && { ...people, ...trustBundleOf(trustDomain, people.roots) },
    };
    this.bundles = [own, ...federated.map((other) => trustBundleOf(other.trustDomain, other.roots))];
    const hasNameCollision = ({ subject, publicKey }: X509Certificate) =>
      own.roots.some((other) => other.subject === subject && !other.publicKey.equals(publicKey));
    this.forOpenSsl = { trustDomain, roots: own.roots.filter((root) => !hasNameCollision(root)) };
    this.isAllInOpenSsl =
      !people && federated.length === 0 && this.forOpenSsl.roots.length === own.roots.length;
  }

  /** True if OpenSSL has this identity's root and must therefore also accept its chain. */
  needsOpenSsl({ spiffeId, credential }: WorkloadIdentity): boolean {
    return hasAuthority(this.forOpenSsl, spiffeId.trustDomain, credential.authority ?? '');
  }

  /** The trust domains that have lost a root since `before`. */
  shrunkSince(before: ClientTrust): readonly string[] {
    return before.bundles.flatMap(({ trustDomain, roots }) => {
      const now = bundleFor(this.bundles, trustDomain)?.roots ?? [];
      return roots.every((root) => now.some(({ raw }) => raw.equals(root.raw))) ? [] : [trustDomain];
    });
  }
}
