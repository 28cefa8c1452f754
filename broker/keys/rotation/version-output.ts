/** Summarizes a key version's output from the audit log's usage totals. */

import { operationsReturning } from '../../../policy/operations.ts';
import type { VersionUse } from '../../audit/entry/version-use.ts';
import type { KeyVersion } from '../key-catalog.ts';

const READ_OPERATIONS = operationsReturning('verdict', 'plaintext', 'claim');
/** The broker's own operations. An issuer signs CRLs while it is active, so they must not keep it active. */
const BROKER_OPERATIONS: ReadonlySet<string> = new Set(['sign-csr', 'sign-crl']);

export interface VersionOutput {
  /** Signatures, ciphertexts, data keys and MACs, including attempts that may have produced one. */
  readonly count: number;
  /** When its last JWT or certificate expires, in Unix milliseconds; 0 if there is none. */
  readonly expiresAt: number;
  /** True if it has only ever signed JWTs or certificates, so that none of its output outlives `expiresAt`. */
  readonly isAllExpiring: boolean;
  /** When a caller last pinned it for new output, in Unix milliseconds; 0 means never. */
  readonly pinnedAt: number;
}

/** @param uses the uses of all versions of the key */
export function outputOfVersion(
  { version, provenance }: KeyVersion,
  uses: readonly VersionUse[],
): VersionOutput {
  let [count, unexpiring, expiresAt, pinnedAt] = [0, 0, 0, 0];
  for (const use of uses) {
    if (use.version !== version || READ_OPERATIONS.has(use.operation) || BROKER_OPERATIONS.has(use.operation))
      continue;
    count += use.uses;
    unexpiring += use.unexpiring;
    expiresAt = Math.max(expiresAt, use.expiresAt);
    // A re-encrypt request pins the version that decrypts, not the one that encrypts.
    if (use.pinnedAt !== '' && use.operation !== 're-encrypt')
      pinnedAt = Math.max(pinnedAt, Date.parse(use.pinnedAt));
  }
  const isOwn = provenance === 'created' || provenance === 'replicated';
  return { count, expiresAt, isAllExpiring: isOwn && expiresAt > 0 && unexpiring === 0, pinnedAt };
}
