/**
 * Encodes which tenants' rules keep their overlaps with the platform. Each activation of a policy with tenants stores this
 * mark, in the audit log and in a cluster's record. An activation without a mark is an older release's, and keeps them all.
 */

import { overlappingRules, overlapsOf, type TenantOverlap } from '../../../policy/decide/tenant-overlaps.ts';
import type { LoadedPolicy } from '../../../policy/load/load.ts';
import type { EntryValue } from '../../audit/entry/entry.ts';
import { MAX_SHOWN_FINDINGS } from './first-findings.ts';

/** A bitmap of the rules' positions in base64url, which fits in an audit entry however many rules there are. */
export type OverlapMark = string | undefined;

export const NO_OVERLAPS = '';

export function withOverlaps(loaded: LoadedPolicy, mark: OverlapMark): LoadedPolicy {
  if (mark === undefined) return { ...loaded, lasting: overlappingRules(loaded) };
  const bits = Buffer.from(mark, 'base64url');
  const lasting = loaded.rules.filter(({ index }) => ((bits[index >> 3] ?? 0) >> (index & 7)) & 1);
  return { ...loaded, lasting: new Set(lasting.map(({ id }) => id)) };
}

/** Returns the mark for `loaded.lasting`. A policy without tenants needs none. */
export function overlapMarkOf({ rules, tenants, lasting }: LoadedPolicy): OverlapMark {
  if (tenants.length === 0) return undefined;
  const positions = rules.filter(({ id }) => lasting?.has(id)).map(({ index }) => index);
  const bits = Buffer.alloc(((positions.at(-1) ?? -1) >> 3) + 1);
  for (const index of positions) bits[index >> 3] = (bits[index >> 3] ?? 0) | (1 << (index & 7));
  return bits.toString('base64url');
}

/** Reads the mark of an activation's audit entry. */
export function overlapMarkIn({
  lastingOverlaps,
}: {
  readonly [name: string]: EntryValue | undefined;
}): OverlapMark {
  return lastingOverlaps === undefined ? undefined : String(lastingOverlaps);
}

/** The overlaps that last under the active policy. */
export class LastingOverlaps {
  readonly mark: OverlapMark;
  readonly rules: ReadonlySet<string>;
  /** The first of them, for the alarm. */
  readonly first: readonly TenantOverlap[];

  constructor({
    loaded,
    lastingOverlaps,
  }: { readonly loaded: LoadedPolicy; readonly lastingOverlaps?: OverlapMark }) {
    this.mark = lastingOverlaps;
    this.rules = loaded.lasting ?? new Set();
    this.first = overlapsOf(loaded, this.rules, Date.now()).take(MAX_SHOWN_FINDINGS).toArray();
  }
}
