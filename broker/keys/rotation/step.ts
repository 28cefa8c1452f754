/** What a rotation does next, and when. */

import { lastmile } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { RotationRow } from '../../state/tables/rotation-rows.ts';
import type { KeyVersion } from '../key-catalog.ts';

/**
 * What is done next, in this order. Each is done by looking first whether it is: a broker that ended between the deed and its
 * record does it once. `queued`: a bulk plan has the key, and has not given it its turn.
 */
export type Step = 'queued' | 'prepare' | 'activate' | 'deactivate';

export interface Rotation extends RotationRow {
  readonly step: Step;
  /** Milliseconds of the Unix epoch: when the step is due. */
  readonly dueAt: number;
  /** What it waits for beside that, in words; empty: nothing. */
  readonly problem: string;
  /** What it waits for as planned, in words: no reason for a warning. */
  readonly awaited: string;
  readonly isOver: boolean;
}

export function rotatesAlready({ key, plan }: RotationRow): Failure {
  return new Failure(
    'CONFLICT',
    `${key} rotates already${plan === '' ? '' : `, by plan ${plan}`}: ${lastmile`keys rotation show ${key}`} says what it waits for, ${lastmile`keys rotation roll-back ${key} --reason '…'`} ends it`,
  );
}

export function dueAt({ step, since, overlapMs, keepMs = 0 }: RotationRow): number {
  if (step === 'queued' || step === 'prepare') return since;
  return since + (step === 'activate' ? overlapMs : keepMs);
}

/**
 * The active versions that this one takes the place of. Who names an algorithm that it does not have would be left with none: what
 * has it stays active until an operator ends that.
 */
export function replacedBy(next: number, versions: readonly KeyVersion[]): readonly KeyVersion[] {
  const has = versions.find(({ version }) => version === next)?.algorithms ?? [];
  return versions.filter(
    ({ version, state, algorithms }) =>
      version < next && state === 'active' && algorithms.every((algorithm) => has.includes(algorithm)),
  );
}
