/** Protects trust bundles against rollback, which would restore authorities that were removed. */

import { hash, type X509Certificate } from 'node:crypto';
import { IdentityError } from '../identity.ts';
import type { JwtAuthority, SpiffeBundle } from './spiffe-bundle.ts';

/** Returns the hex SHA-256 of a root's DER or a JWK's JSON. */
function digestOf(authority: X509Certificate | JwtAuthority): string {
  return hash('sha256', 'kid' in authority ? JSON.stringify(authority) : authority.raw);
}

/** Returns the sorted digests of the bundle's authorities. */
export function authoritiesOf({ roots, jwtAuthorities }: SpiffeBundle): readonly string[] {
  return [...roots, ...jwtAuthorities].map(digestOf).sort();
}

/** The audited part of a bundle. The next bundle is checked against this alone. */
export interface BundleSummary {
  readonly sequence: bigint | undefined;
  readonly authorities: readonly string[];
}

export function summaryOf(bundle: SpiffeBundle): BundleSummary {
  return { sequence: bundle.sequence, authorities: authoritiesOf(bundle) };
}

export function restrictToSummary(bundle: SpiffeBundle, { authorities }: BundleSummary): SpiffeBundle {
  const isKept = (one: X509Certificate | JwtAuthority) => authorities.includes(digestOf(one));
  return {
    ...bundle,
    roots: bundle.roots.filter(isKept),
    jwtAuthorities: bundle.jwtAuthorities.filter(isKept),
  };
}

/**
 * Checks that `spiffe_sequence` increases with every change (SPIFFE_Trust_Domain_and_Bundle.md, section 4.1.1).
 * Removals are accepted under the same number, so that forgetting to increment it cannot keep a root trusted.
 * @throws IdentityError
 */
export function checkSequence(before: BundleSummary, next: SpiffeBundle): void {
  if (before.sequence === undefined) return;
  if (next.sequence === undefined || next.sequence < before.sequence)
    throw rollbackError(
      `its spiffe_sequence is ${next.sequence ?? 'missing'}, but the current one is ${before.sequence}`,
    );
  const known = before.authorities;
  if (next.sequence === before.sequence && authoritiesOf(next).some((one) => !known.includes(one)))
    throw rollbackError(`it has new authorities under the old spiffe_sequence ${next.sequence}`);
}

const MAX_REMEMBERED = 1024;

/**
 * Rollback protection for Workload API bundles, which have no sequence number. An authority is retired when a bundle
 * omits it but includes a newer one. The newest authority may therefore disappear and return, as happens when an agent
 * switches between two servers.
 */
export class RetiredAuthorities {
  /** Maps each authority's digest to whether it is retired, in first-seen order. */
  readonly #seen = new Map<string, boolean>();

  /** Filters out and reports retired authorities. Returns undefined if all are retired, as in a stale bundle. */
  admit<T extends X509Certificate | JwtAuthority>(
    offered: readonly T[],
    report: (why: string) => void,
  ): readonly T[] | undefined {
    const admitted = offered.filter((one) => this.#seen.get(digestOf(one)) !== true);
    if (admitted.length < offered.length) {
      report(rollbackError('an authority that was replaced is not trusted again before a restart').message);
      if (admitted.length === 0) return undefined;
    }
    const digests = admitted.map(digestOf);
    for (const digest of digests) this.#seen.set(digest, false);
    const order = [...this.#seen.keys()];
    const newest = order.findLastIndex((digest) => digests.includes(digest));
    for (const [i, digest] of order.entries()) {
      if (digests.includes(digest)) continue;
      if (this.#seen.size > MAX_REMEMBERED) this.#seen.delete(digest);
      else if (i < newest) this.#seen.set(digest, true);
    }
    return admitted;
  }
}

function rollbackError(why: string): IdentityError {
  return new IdentityError('SVID_UNTRUSTED', `trust bundle rollback: ${why}`);
}
