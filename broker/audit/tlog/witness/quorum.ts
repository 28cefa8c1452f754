/** Judges the cosignatures of a checkpoint by a witness policy. */

import { parseNote } from '../note.ts';
import { findCosignature } from './cosignature.ts';
import type { Quorum, Witness, WitnessPolicy } from './policy.ts';

export interface Witnessing {
  /** The policy accepts the checkpoint. Always so under `quorum none`. */
  readonly isMet: boolean;
  /** A quorum has cosigned, so the checkpoint binds the holder of the log's key too. Never so under `quorum none`. */
  readonly isWitnessed: boolean;
  /** By their names in the policy; `time` is RFC 3339, by the witness's clock. */
  readonly cosigners: readonly { readonly name: string; readonly time: string }[];
  /** The policy's other witnesses. */
  readonly missing: readonly string[];
}

/**
 * Does not look at the log's own signature: `verifyCheckpoint` does. Lines of unknown keys are ignored.
 * @throws TlogError when it is no note, or the line of a known witness does not verify
 */
export function checkWitnesses(checkpoint: string, { witnesses, quorum }: WitnessPolicy): Witnessing {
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

/** Whether the witnesses that `counts` picks are enough. Nobody is under `quorum none`. */
export function isQuorum(quorum: Quorum | undefined, counts: (witness: Witness) => boolean): boolean {
  if (quorum === undefined) return false;
  if ('key' in quorum) return counts(quorum);
  return quorum.members.filter((member) => isQuorum(member, counts)).length >= quorum.threshold;
}

/** For people: `cosigned by a (2026-03-01T12:00:00.000Z); not by b, c`. */
export function describeWitnessing({ cosigners, missing }: Witnessing): string {
  if (cosigners.length === 0) return 'cosigned by no witness of the policy';
  const by = cosigners.map(({ name, time }) => `${name} (${time})`).join(', ');
  return `cosigned by ${by}${missing.length === 0 ? '' : `; not by ${missing.join(', ')}`}`;
}
