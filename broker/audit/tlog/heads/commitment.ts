/** The entry `log.heads`, which commits to the head of every subject among the entries before it. */

import { isCount, TlogError } from '../hash.ts';
import { isHashText } from './heads-map.ts';

export const HEADS_OPERATION = 'log.heads';
/** After `log.open`, whatever the interval is: until then, a monitor does not know it. */
export const FIRST_COMMITMENT_WITHIN_MS = 300_000;
/** How far a broker's clock may be from that of a witness, a monitor or an auditor. */
export const CLOCK_SKEW_MS = 300_000;

export interface Commitment {
  /** Leaf index of the entry. The map is of all entries before it. */
  readonly leaf: number;
  /** RFC 3339, UTC, milliseconds. */
  readonly time: string;
  /** Of the map, base64url. */
  readonly root: string;
  readonly subjects: number;
  /** A running broker commits again within so many milliseconds; undefined: it made no such promise. */
  readonly intervalMs: number | undefined;
}

/**
 * @param entry parsed JSON
 * @returns undefined for any other entry
 * @throws TlogError for a malformed `log.heads`
 */
export function commitmentOf(entry: object): Commitment | undefined {
  const { kind, operation, subject, leaf, time, detail } = entry as Record<string, unknown>;
  if (kind !== 'log' || operation !== HEADS_OPERATION || subject !== 'lastmile') return undefined;
  const { root, subjects, intervalMs } = (detail ?? {}) as Record<string, unknown>;
  const isPlaced = isCount(leaf) && typeof time === 'string';
  if (
    !isPlaced ||
    !isHashText(root) ||
    !isCount(subjects) ||
    !(intervalMs === undefined || isCount(intervalMs))
  )
    throw new TlogError(`the entry ${HEADS_OPERATION} is malformed`);
  return { leaf, time, root, subjects, intervalMs };
}
