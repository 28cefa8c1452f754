/** Parses `log.heads` entries, which commit to every subject's chain head as of the preceding entry. */

import { isCount, TlogError } from '../hash.ts';
import { isBase64urlHash } from './heads-map.ts';

export const HEADS_OPERATION = 'log.heads';
/** Measured from `log.open`. It is fixed, because a monitor learns the interval only from that commitment. */
export const FIRST_COMMITMENT_WITHIN_MS = 300_000;
/** The allowed clock skew between a broker and a witness, monitor or auditor. */
export const CLOCK_SKEW_MS = 300_000;

export interface Commitment {
  /** Leaf index of the entry. The map covers all earlier entries. */
  readonly leaf: number;
  /** RFC 3339, UTC, milliseconds. */
  readonly time: string;
  /** Root hash of the Merkle map, base64url. */
  readonly root: string;
  readonly subjects: number;
  /** The interval within which a running broker promises to commit again. Undefined if it made no promise. */
  readonly intervalMs: number | undefined;
}

/** Returns undefined unless the parsed entry is a `log.heads`. @throws TlogError for a malformed one */
export function commitmentOf(entry: object): Commitment | undefined {
  const { kind, operation, subject, leaf, time, detail } = entry as Record<string, unknown>;
  if (kind !== 'log' || operation !== HEADS_OPERATION || subject !== 'lastmile') return undefined;
  const { root, subjects, intervalMs } = (detail ?? {}) as Record<string, unknown>;
  const isPlaced = isCount(leaf) && typeof time === 'string';
  if (
    !isPlaced ||
    !isBase64urlHash(root) ||
    !isCount(subjects) ||
    !(intervalMs === undefined || isCount(intervalMs))
  )
    throw new TlogError(`the entry ${HEADS_OPERATION} is malformed`);
  return { leaf, time, root, subjects, intervalMs };
}
