/** What a version of a key has made, by the sums of the log. */

import { operationsReturning } from '../../../policy/operations.ts';
import type { VersionUse } from '../../audit/entry/version-use.ts';
import type { KeyVersion } from '../key-catalog.ts';

/** Operations that leave nothing behind. */
const READING = operationsReturning('verdict', 'plaintext');
/** The broker's own. An issuer signs CRLs for as long as it is active: they must not be what keeps it so. */
const UPKEEP: ReadonlySet<string> = new Set(['sign-csr', 'sign-crl']);

export interface Made {
  /** Signatures, ciphertexts, data keys and MACs, and attempts that may have made one. */
  readonly count: number;
  /** Milliseconds of the Unix epoch at which its last JWT or certificate expires; 0: there is none. */
  readonly expiresAt: number;
  /** It has made JWTs or certificates and nothing else, here or elsewhere: after `expiresAt` nothing of it lives. */
  readonly isAllExpiring: boolean;
  /** Milliseconds of the Unix epoch: when a caller last named it to make something; 0: never. */
  readonly pinnedAt: number;
}

/** @param uses of all versions of its key */
export function madeWith({ version, provenance }: KeyVersion, uses: readonly VersionUse[]): Made {
  let [count, unexpiring, expiresAt, pinnedAt] = [0, 0, 0, 0];
  for (const use of uses) {
    if (use.version !== version || READING.has(use.operation) || UPKEEP.has(use.operation)) continue;
    count += use.uses;
    unexpiring += use.unexpiring;
    expiresAt = Math.max(expiresAt, use.expiresAt);
    // A request to encrypt anew names the version that opens.
    if (use.pinnedAt !== '' && use.operation !== 're-encrypt')
      pinnedAt = Math.max(pinnedAt, Date.parse(use.pinnedAt));
  }
  const isOwn = provenance === 'created' || provenance === 'replicated';
  return { count, expiresAt, isAllExpiring: isOwn && expiresAt > 0 && unexpiring === 0, pinnedAt };
}
