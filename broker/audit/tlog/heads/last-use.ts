/** Defines `lastUse`, by which an entry proves that the entries before it hide no key use (docs/reference/audit-formats.md). */

import { isCount } from '../hash.ts';

/** The `lastUse` of a subject that has used no key. */
export const NO_USE = -1;

const DECRYPTIONS: ReadonlySet<unknown> = new Set(['decrypt', 'decrypt-raw', 're-encrypt']);

/** The fields of a draft, or of an entry that is not validated. */
interface UseFields {
  readonly kind?: unknown;
  readonly operation?: unknown;
  readonly decision?: unknown;
  readonly reason?: unknown;
  readonly performed?: unknown;
  readonly attempts?: unknown;
  readonly lastUse?: unknown;
}

/** True for a permitted request that got a result or reached a token. Verifiers of stored logs depend on this definition. */
export function isKeyUse({ kind, operation, decision, reason, performed, attempts }: UseFields): boolean {
  if (kind !== 'key-use' || decision !== 'allow') return false;
  if (reason === undefined) return true;
  // Whether a failed decryption reached a token, and the token's answer, would reveal what is wrong with a ciphertext.
  if (reason === 'CIPHERTEXT_REJECTED' || DECRYPTIONS.has(operation)) return false;
  if (performed !== 'no') return true;
  return Array.isArray(attempts) && attempts.length > 0;
}

export function isLastUse(value: unknown): value is number {
  return value === NO_USE || isCount(value);
}

/** Returns the `lastUse` of the subject's next entry. An entry without one counts as a possible use. */
export function lastUseAfter(entry: UseFields, leaf: number): number {
  if (isKeyUse(entry)) return leaf;
  return isLastUse(entry.lastUse) ? entry.lastUse : leaf;
}
