/** Evaluates a checkpoint's cosignatures against a witness policy. */

import { parseNote } from '../note.ts';
import { findCosignature } from './cosignature.ts';
import type { Quorum, Witness, WitnessPolicy } from './policy.ts';

export interface QuorumResult {
  /** True if the policy accepts the checkpoint. Always true for `quorum none`. */
  readonly isMet: boolean;
  /** True if a quorum cosigned, so the log key's holder cannot rewrite this history. False for `quorum none`. */
  readonly isWitnessed: boolean;
  /** `name` is the witness's name in the policy, and `time` is its timestamp (RFC 3339). */
  readonly cosigners: readonly { readonly name: string; readonly time: string }[];
  readonly missing: readonly string[];
}

/** Ignores unknown keys and the log's own signature. @throws TlogError for a bad note or an invalid cosignature */
export function checkWitnesses(checkpoint: string, { witnesses, quorum }: WitnessPolicy): QuorumResult {
  const note = parseNote(checkpoint);
  const cosigners = witnesses.flatMap(({ name, key }) => {
    const time = findCosignature(note, key)?.time;
    return time === undefined ? [] : { name, time };
  });
  const hasCosigned = (witness: Witness): boolean => cosigners.some(({ name }) => name === witness.name);
  const isWitnessed = isQuorum(quorum, hasCosigned);
  const missing = witnesses.filter((witness) => !hasCosigned(witness)).map(({ name }) => name);
  return { isMet: isWitnessed || quorum === undefined, isWitnessed, cosigners, missing };
}

/** True if the witnesses selected by `counts` form a quorum. Always false for `quorum none`. */
export function isQuorum(quorum: Quorum | undefined, counts: (witness: Witness) => boolean): boolean {
  if (quorum === undefined) return false;
  if ('key' in quorum) return counts(quorum);
  return quorum.members.filter((member) => isQuorum(member, counts)).length >= quorum.threshold;
}

/** Returns a description such as `cosigned by a (2026-03-01T12:00:00.000Z); not by b, c`. */
export function describeQuorumResult({ cosigners, missing }: QuorumResult): string {
  if (cosigners.length === 0) return 'cosigned by no witness of the policy';
  const by = cosigners.map(({ name, time }) => `${name} (${time})`).join(', ');
  return `cosigned by ${by}${missing.length === 0 ? '' : `; not by ${missing.join(', ')}`}`;
}
