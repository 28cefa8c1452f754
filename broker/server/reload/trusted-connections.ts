/** Judges the chain of every open connection again when the trust bundle changes. */

import type { Caller } from '../../identity/caller.ts';
import { IdentityError } from '../../identity/identity.ts';
import { hasAuthority, type TrustBundles } from '../../identity/x509/trust-bundle.ts';
import { verifyX509Svid } from '../../identity/x509/x509-svid.ts';

/**
 * The open connections of one listener, and on which authority each rests. The broker judges every chain itself, when it
 * opens and whenever the trust bundle is another: a gateway is not believed, not even that it closes what it is told to.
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
   * Judges all of them by the trust bundle as it is now. Whoever it does not vouch for is distrusted from this turn on: what
   * it has queued and what it streams is refused like what it asks next.
   *
   * @returns the connections that are to be closed
   */
  judgeAgain(): readonly number[] {
    const bundle = this.#bundle();
    const now = this.#now();
    const distrusted: number[] = [];
    for (const [connection, { chain, caller }] of this.#open) {
      // Thousands rest on what has not changed: their signatures were checked when they opened.
      const { spiffeId, credential } = caller.identity;
      if (hasAuthority(bundle, spiffeId.trustDomain, credential.authority ?? '')) continue;
      try {
        // Another authority may vouch for it now: credentials are issued to rest on that one.
        Object.assign(caller, { identity: verifyX509Svid(chain, bundle, now) });
      } catch (error) {
        if (!(error instanceof IdentityError)) throw error;
        caller.isDistrusted = true;
        distrusted.push(connection);
      }
    }
    return distrusted;
  }

  /** How many rest on the authority whose DER has this SHA-256, hex. */
  restingOn(authority: string): number {
    let count = 0;
    for (const { caller } of this.#open.values())
      if (caller.identity.credential.authority === authority && caller.isDistrusted !== true) count += 1;
    return count;
  }
}
