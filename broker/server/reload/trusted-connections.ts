/** Revalidates the certificate chains of open connections when a trust bundle changes. */

import type { Caller } from '../../identity/caller.ts';
import { IdentityError } from '../../identity/identity.ts';
import { hasAuthority, type TrustBundles } from '../../identity/x509/trust-bundle.ts';
import { verifyX509Svid } from '../../identity/x509/x509-svid.ts';

/**
 * Tracks the authority behind each of a listener's connections. The broker verifies each chain itself, because it
 * does not trust the gateway to do so, or even to close connections when told.
 */
export class TrustedConnections {
  readonly #open = new Map<number, { readonly chain: readonly Uint8Array[]; readonly caller: Caller }>();
  readonly #bundle: () => TrustBundles;
  readonly #now: () => number;
  #isOwnKey: (digest: string) => boolean = () => false;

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
      identity: verifyX509Svid(chain, this.#bundle(), this.#now(), this.#isOwnKey),
      peer,
      certificate: chain[0],
    };
    this.#open.set(connection, { chain, caller });
    return caller;
  }

  closed(connection: number): void {
    this.#open.delete(connection);
  }

  /** Connections can open before the key catalog does. Call `revalidateAll` next, before serving them. */
  recogniseOwnKeys(isOwnKey: (digest: string) => boolean): void {
    this.#isOwnKey = isOwnKey;
  }

  /** Returns the connections to close. Their callers are distrusted at once, even for queued requests and streams. */
  revalidateAll(): readonly number[] {
    const bundle = this.#bundle();
    const now = this.#now();
    const distrusted: number[] = [];
    for (const [connection, { chain, caller }] of this.#open) {
      // There may be thousands of connections. Skip those whose authority remains, as they were already verified.
      const { spiffeId, credential } = caller.identity;
      const lacksLineage = !credential.lineage && credential.authorityKeys?.some(this.#isOwnKey);
      // The limits of these CAs can change while the authority remains.
      const isLimited = 'isFromPeopleCa' in credential || 'isFromRenewalCa' in credential;
      if (
        !isLimited &&
        !lacksLineage &&
        hasAuthority(bundle, spiffeId.trustDomain, credential.authority ?? '')
      ) {
        continue;
      }
      try {
        // The chain may now verify under another authority, on which new credentials must then depend.
        Object.assign(caller, { identity: verifyX509Svid(chain, bundle, now, this.#isOwnKey) });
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
