/**
 * Encodes a destruction's overrides and refused decryptions as items of its list of token serials. Stored rows and
 * journal records have this form.
 */

import { z } from 'zod';

/** A decryption that a scheduled destruction refused. Peers exchange it too. */
export const REFUSED_DECRYPTION = z.object({
  workload: z.string(),
  at: z.string(),
  /** The version's `stateStamp`, which tells this waiting period from a cancelled one. */
  scheduledAt: z.string(),
});
export type RefusedDecryption = z.infer<typeof REFUSED_DECRYPTION>;

export interface DestructionItems {
  /** The serials of the tokens on which the version has been destroyed. */
  readonly done: readonly string[];
  /** The IDs of the gaps whose ciphertexts the requester agreed to lose. A former member's is its origin. */
  readonly without?: readonly string[];
  /** True if refused decryptions do not hold the destruction. */
  readonly despiteReads?: boolean;
  /** Read them with `refusalOf`. */
  readonly refusals?: readonly RefusedDecryption[];
}

/** The serial of a token on which the version has been destroyed, or a decryption that holds the destruction. */
export type DestructionProgress = string | { readonly refused: RefusedDecryption };

const WITHOUT = 'without ';
const DESPITE_READS = 'despite reads';
const REFUSED = 'refused ';

/** Keeps the row's other fields. Returns an encoded row unchanged. */
export function encodeDestruction({
  without = [],
  despiteReads = false,
  refusals = [],
  ...row
}: DestructionItems): Pick<DestructionItems, 'done'> {
  const items = without.map((id) => `${WITHOUT}${id}`);
  if (despiteReads) items.push(DESPITE_READS);
  for (const refused of refusals) items.push(encodeProgress({ refused }));
  return { ...row, done: [...items, ...row.done] };
}

/** Returns an encoded item unchanged. */
export function encodeProgress(progress: DestructionProgress): string {
  return typeof progress === 'string' ? progress : `${REFUSED}${JSON.stringify(progress.refused)}`;
}

export function decodeDoneColumn(column: string): DestructionItems {
  const items = JSON.parse(column) as readonly string[];
  const without = valuesOf(items, WITHOUT);
  const refusals = valuesOf(items, REFUSED).map((text) => REFUSED_DECRYPTION.parse(JSON.parse(text)));
  return {
    done: items.filter(isTokenSerial),
    ...(without.length > 0 && { without }),
    ...(items.includes(DESPITE_READS) && { despiteReads: true }),
    ...(refusals.length > 0 && { refusals }),
  };
}

function isTokenSerial(item: string): boolean {
  return item !== DESPITE_READS && !item.startsWith(WITHOUT) && !item.startsWith(REFUSED);
}

function valuesOf(items: readonly string[], prefix: string): string[] {
  return items.filter((item) => item.startsWith(prefix)).map((item) => item.slice(prefix.length));
}
