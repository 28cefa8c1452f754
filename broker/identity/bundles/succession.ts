/** Whether one bundle may follow another: an old one that comes back would bring back authorities that were taken away. */

import { hash, type X509Certificate } from 'node:crypto';
import { IdentityError } from '../identity.ts';
import type { JwtAuthority, SpiffeBundle } from './spiffe-bundle.ts';

/** SHA-256, hex: of a root's DER, or of a JWK as JSON. */
function digestOf(authority: X509Certificate | JwtAuthority): string {
  return hash('sha256', 'kid' in authority ? JSON.stringify(authority) : authority.raw);
}

/** The digests of all its authorities, sorted. */
export function authoritiesOf({ roots, jwtAuthorities }: SpiffeBundle): readonly string[] {
  return [...roots, ...jwtAuthorities].map(digestOf).sort();
}

/** What the log holds of a bundle, and all that its successor is compared with. */
export interface BundleSummary {
  readonly sequence: bigint | undefined;
  /** As `authoritiesOf` gives them. */
  readonly authorities: readonly string[];
}

export function summaryOf(bundle: SpiffeBundle): BundleSummary {
  return { sequence: bundle.sequence, authorities: authoritiesOf(bundle) };
}

/** Without the authorities that the summary lacks. */
export function narrowed(bundle: SpiffeBundle, { authorities }: BundleSummary): SpiffeBundle {
  const isKept = (one: X509Certificate | JwtAuthority) => authorities.includes(digestOf(one));
  return {
    ...bundle,
    roots: bundle.roots.filter(isKept),
    jwtAuthorities: bundle.jwtAuthorities.filter(isKept),
  };
}

/**
 * `spiffe_sequence` grows with every change (SPIFFE_Trust_Domain_and_Bundle.md, section 4.1.1). Under the same number
 * authorities may still go: a forgotten number must not keep a root in force.
 *
 * @throws IdentityError
 */
export function checkSequence(before: BundleSummary, next: SpiffeBundle): void {
  if (before.sequence === undefined) return;
  if (next.sequence === undefined || next.sequence < before.sequence)
    throw goesBack(
      `its spiffe_sequence is ${next.sequence ?? 'missing'}, and ${before.sequence} is in force`,
    );
  const known = before.authorities;
  if (next.sequence === before.sequence && authoritiesOf(next).some((one) => !known.includes(one)))
    throw goesBack(`it has new authorities under the old spiffe_sequence ${next.sequence}`);
}

const MAX_REMEMBERED = 1024;

/**
 * The same for the Workload API, whose bundles have no number. An authority is retired once a bundle lacks it and has one
 * that was first seen later. So the newest may go and come again, as it does when an agent changes between two servers.
 */
export class RetiredAuthorities {
  /** Whether each is retired, in the order in which they were first seen. */
  readonly #seen = new Map<string, boolean>();

  /**
   * @param report told when `offered` has a retired authority
   * @returns `offered` without those; undefined when it has no others, and so is an old bundle as a whole
   */
  admit<T extends X509Certificate | JwtAuthority>(
    offered: readonly T[],
    report: (why: string) => void,
  ): readonly T[] | undefined {
    const admitted = offered.filter((one) => this.#seen.get(digestOf(one)) !== true);
    if (admitted.length < offered.length) {
      report(goesBack('an authority that was replaced is not trusted again before a restart').message);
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

function goesBack(why: string): IdentityError {
  return new IdentityError('SVID_UNTRUSTED', `trust bundle goes back: ${why}`);
}
