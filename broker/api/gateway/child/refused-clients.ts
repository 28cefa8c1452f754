/** Finds out what a refused client has proved, so that the broker can tell its workloads from strangers. */

import { hash, type X509Certificate } from 'node:crypto';
import type { ParsedCertificate } from '../../../identity/x509/certificate.ts';
import { chainOf, peerKeyOf } from '../../../identity/x509/peer-chain.ts';
import { bundleFor, MAX_ROOTS, type TrustBundle } from '../../../identity/x509/trust-bundle.ts';
import { MAX_CHAIN, traceChain } from '../../../identity/x509/x509-svid.ts';
import type { ChainFault, Refusal, RefusedClient } from '../protocol.ts';

const REMOVED_ROOT_MS = 7 * 86_400_000;

/** These refusals are not about the client's certificate or the broker's limits. */
const UNRELATED: ReadonlySet<Refusal> = new Set(['not-attested', 'other']);

interface RemovedRoot {
  readonly root: X509Certificate;
  /** The last bundle that had the root, for the limits of its people CA and renewal CA. */
  readonly bundle: TrustBundle;
  /** `performance.now()`. */
  readonly removedAt: number;
}

/** Keeps nothing about clients. A removed root is used only to name a refused client, never to admit one. */
export class RefusedClients {
  #bundles: readonly TrustBundle[];
  #removed: readonly RemovedRoot[] = [];

  constructor(bundles: readonly TrustBundle[]) {
    this.#bundles = bundles;
  }

  renew(bundles: readonly TrustBundle[]): void {
    const removedAt = performance.now();
    const before = this.#bundles.flatMap((bundle) =>
      bundle.roots.map((root) => ({ root, bundle, removedAt })),
    );
    const isGone = ({ root, bundle }: RemovedRoot): boolean =>
      !bundleFor(bundles, bundle.trustDomain)?.roots.some(({ raw }) => raw.equals(root.raw));
    this.#removed = [...this.#removed, ...before].filter(isGone).slice(-MAX_ROOTS);
    this.#bundles = bundles;
  }

  /** @param leaf must come from a finished handshake, in which the client has proved that it holds the private key */
  describe(reason: Refusal, leaf: X509Certificate): RefusedClient | undefined {
    if (UNRELATED.has(reason)) return undefined;
    const key = peerKeyOf(leaf);
    if (key === undefined) return undefined;
    return { reason, key, chain: this.#provenChain(leaf) };
  }

  #provenChain(leaf: X509Certificate): RefusedClient['chain'] {
    const current = this.#bundles.map((bundle) => ({ bundle, isRemoved: false }));
    const removed = this.#removed
      .filter(({ removedAt }) => performance.now() - removedAt < REMOVED_ROOT_MS)
      .map(({ root, bundle }) => ({ bundle: { ...bundle, roots: [root] }, isRemoved: true }));
    for (const { bundle, isRemoved } of [...current, ...removed]) {
      const traced = traceTo(bundle, leaf);
      const root = traced?.path.at(-1);
      if (traced === undefined || root === undefined) continue;
      const fault = faultOf(traced.path, isRemoved, Date.now());
      return { spiffeId: traced.spiffeId.id, root: hash('sha256', root.raw), fault };
    }
    return undefined;
  }
}

function traceTo(bundle: TrustBundle, leaf: X509Certificate): ReturnType<typeof traceChain> {
  try {
    return isSignedByRoot(leaf, bundle) ? traceChain(chainOf(leaf), bundle) : undefined;
  } catch (_malformed) {
    // The chain proves nothing, and must not end the gateway.
    return undefined;
  }
}

/** Spares a stranger's chain the second parser, which is slow. */
function isSignedByRoot(leaf: X509Certificate, { roots, renewal }: TrustBundle): boolean {
  const anchors = [...roots, ...(renewal?.roots ?? [])];
  let certificate: X509Certificate | undefined = leaf;
  for (let depth = 0; certificate !== undefined && depth < MAX_CHAIN; depth++) {
    const signed: X509Certificate = certificate;
    if (anchors.some((root) => signed.checkIssued(root) && signed.verify(root.publicKey))) return true;
    certificate = signed.issuerCertificate;
  }
  return false;
}

/** Returns undefined if only this client's own certificate is at fault. `path` runs from the leaf to the root. */
function faultOf(
  path: readonly ParsedCertificate[],
  isRemoved: boolean,
  now: number,
): ChainFault | undefined {
  const end = Math.min(...path.map(({ notAfter }) => notAfter));
  if (end < now) {
    // An issuer may end its certificates together with its own, so the highest of those that ended first is at fault.
    const first = path.findLastIndex(({ notAfter }) => notAfter === end);
    if (first === 0) return undefined;
    if (first < path.length - 1) return 'intermediate-expired';
    return isRemoved ? 'root-removed' : 'root-expired';
  }
  if (isRemoved) return 'root-removed';
  return path.some(({ notBefore }) => now < notBefore) ? 'not-yet-valid' : undefined;
}
