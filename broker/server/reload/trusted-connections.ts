/** Revalidates the certificate chains of open connections when a trust bundle changes. */

import type { Caller } from '../../identity/caller.ts';
import { IdentityError } from '../../identity/identity.ts';
import { hasAuthority, type TrustBundles } from '../../identity/x509/trust-bundle.ts';
import { verifyX509Svid } from '../../identity/x509/x509-svid.ts';

/**
 * Tracks one listener's open connections and the authority that each depends on. The broker verifies each chain itself,
 * on connection and after a bundle change. It does not trust the gateway to verify chains, or even to close connections
 * when told.
 */
export class TrustedConnections {
  readonly #open = new Map<number, { readonly chain: readonly Uint8Array[]; readonly caller: Caller }>();
  readonly #bundle: () => TrustBundles;
  readonly #now: () => number;

  constructor(bundle: () => TrustBundles, now: () => number = Date.now) {
    this.#bundle = bundle;
    this.#now = now;
  }

  /** @throws IdentityError */
  opened(
    connection: number,
    { chain, peer }: { readonly chain: readonly Uint8Array[]; readonly peer: string },
  ): Caller {
    const caller: Caller = {
      identity: verifyX509Svid(chain, this.#bundle(), this.#now()),
      peer,
      certificate: chain[0],
    };
    this.#open.set(connection, { chain, caller });
    return caller;
  }

  closed(connection: number): void {
    this.#open.delete(connection);
  }

  /**
   * Revalidates all connections against the current bundles. A caller that fails is distrusted immediately, so its
   * queued requests and open streams are refused along with its new requests.
   *
   * @returns the connections to close
   */
  revalidateAll(): readonly number[] {
    const bundle = this.#bundle();
    const now = this.#now();
    const distrusted: number[] = [];
    for (const [connection, { chain, caller }] of this.#open) {
      // There may be thousands of connections. Skip those whose authority remains, since their signatures were verified
      // on connection.
      const { spiffeId, credential } = caller.identity;
      if (hasAuthority(bundle, spiffeId.trustDomain, credential.authority ?? '')) continue;
      try {
        // The chain may now verify under another authority. Update the identity, so that new credentials depend on that
        // one.
        Object.assign(caller, { identity: verifyX509Svid(chain, bundle, now) });
      } catch (error) {
        if (!(error instanceof IdentityError)) throw error;
        caller.isDistrusted = true;
        distrusted.push(connection);
      }
    }
    return distrusted;
  }

  /** Counts the connections that depend on an authority, given the hex SHA-256 of its DER. */
  countDependingOn(authority: string): number {
    let count = 0;
    for (const { caller } of this.#open.values())
      if (caller.identity.credential.authority === authority && caller.isDistrusted !== true) count += 1;
    return count;
  }
}
