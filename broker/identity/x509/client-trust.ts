/** Holds the bundles that a listener uses to verify clients, and selects the roots that OpenSSL can also use. */

import type { X509Certificate } from 'node:crypto';
import { pemCertificates } from '../../common/text/pem.ts';
import type { WorkloadIdentity } from '../identity.ts';
import { bundleFor, hasAuthority, type TrustBundle, trustBundleOf } from './trust-bundle.ts';

/** The renewal CA, as the workload listener's gateways receive it. */
export interface RenewalMaterial {
  /** PEM. */
  readonly roots: readonly string[];
  readonly workloads: readonly string[];
  /** Most clients present a renewed certificate only on a new connection, and must do so within the grace period. */
  readonly maxConnectionAgeMs: number;
}

/** PEM roots of the broker's own trust domain and of federated ones. */
interface ClientRoots {
  readonly trustBundle: readonly string[];
  readonly people?: { readonly roots: readonly string[]; readonly prefix: string } | undefined;
  readonly renewal?: RenewalMaterial | undefined;
  readonly federated?: readonly { readonly trustDomain: string; readonly roots: readonly string[] }[];
}

/**
 * OpenSSL has a single store and tries only the first root with a matching name, unless key identifiers distinguish
 * them. It therefore gets no federated, people or renewal roots, which could shadow a local root by copying its name, and no root that
 * shares its name with a different key. `verifyX509Svid` alone verifies chains under those roots; both verify all other
 * chains.
 */
export class ClientTrust {
  readonly bundles: readonly TrustBundle[];
  readonly forOpenSsl: TrustBundle;
  /** True if OpenSSL has every root, so that its rejection of a client is final. */
  readonly isAllInOpenSsl: boolean;
  readonly #maxRenewingAgeMs: number | undefined;

  constructor(trustDomain: string, { trustBundle, federated = [], people, renewal }: ClientRoots) {
    const { roots } = trustBundleOf(trustDomain, renewal?.roots ?? []);
    this.#maxRenewingAgeMs = renewal?.maxConnectionAgeMs;
    const own = {
      ...trustBundleOf(trustDomain, pemCertificates(trustBundle).blocks),
      people: people && { ...people, ...trustBundleOf(trustDomain, people.roots) },
      renewal: renewal && {
        roots,
        keys: roots.map(({ publicKey }) => publicKey),
        workloads: new Set(renewal.workloads),
      },
    };
    this.bundles = [own, ...federated.map((other) => trustBundleOf(other.trustDomain, other.roots))];
    const hasNameCollision = ({ subject, publicKey }: X509Certificate) =>
      own.roots.some((other) => other.subject === subject && !other.publicKey.equals(publicKey));
    this.forOpenSsl = { trustDomain, roots: own.roots.filter((root) => !hasNameCollision(root)) };
    this.isAllInOpenSsl =
      !people && !renewal && federated.length === 0 && this.forOpenSsl.roots.length === own.roots.length;
  }

  /** Undefined unless the workload renews its own certificate. */
  maxConnectionAgeOf(spiffeId: string): number | undefined {
    return this.bundles[0]?.renewal?.workloads.has(spiffeId) ? this.#maxRenewingAgeMs : undefined;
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
