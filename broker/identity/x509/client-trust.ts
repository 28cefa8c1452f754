/** The bundles that a listener verifies its clients with, and the part of them that OpenSSL can verify as well. */

import type { X509Certificate } from 'node:crypto';
import { pemCertificates } from '../../common/text/pem.ts';
import type { WorkloadIdentity } from '../identity.ts';
import { bundleFor, hasAuthority, type TrustBundle, trustBundleOf } from './trust-bundle.ts';

/** Roots in PEM: of the broker's own trust domain, and of the others that are served. */
interface ClientRoots {
  readonly trustBundle: readonly string[];
  readonly federated?: readonly { readonly trustDomain: string; readonly roots: readonly string[] }[];
}

/**
 * OpenSSL has one store, and tries only the first root of the right name unless key identifiers tell them apart. So it gets
 * no root of another trust domain, which could lock ours out by taking its name, and none that shares its name with another
 * key. Chains under those roots are verified by `verifyX509Svid` alone, all others by both.
 */
export class ClientTrust {
  readonly bundles: readonly TrustBundle[];
  readonly forOpenSsl: TrustBundle;
  /** OpenSSL has all roots: whom it refuses, nobody accepts. */
  readonly isAllInOpenSsl: boolean;

  constructor(trustDomain: string, { trustBundle, federated = [] }: ClientRoots) {
    const own = trustBundleOf(trustDomain, pemCertificates(trustBundle).blocks);
    this.bundles = [own, ...federated.map((other) => trustBundleOf(other.trustDomain, other.roots))];
    const hasNamesake = ({ subject, publicKey }: X509Certificate) =>
      own.roots.some((other) => other.subject === subject && !other.publicKey.equals(publicKey));
    this.forOpenSsl = { trustDomain, roots: own.roots.filter((root) => !hasNamesake(root)) };
    this.isAllInOpenSsl = federated.length === 0 && this.forOpenSsl.roots.length === own.roots.length;
  }

  /** Whether OpenSSL has the root of this identity, and so has to accept its chain too. */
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
