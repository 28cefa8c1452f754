/** Defines a key rotation's state: its next step, and when that is due. */

import { lastmile, lastmileLine } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { RotationRow } from '../../state/tables/rotation-rows.ts';
import type { Blocker } from '../blockers/blocker.ts';
import type { BlockedTask } from '../blockers/blocker-remedies.ts';
import type { KeyVersion } from '../key-catalog.ts';

/** The steps, in order; each is idempotent. `queued` means that a bulk plan has not started the key yet. */
export type Step = 'queued' | 'prepare' | 'activate' | 'deactivate';

export interface Rotation extends RotationRow {
  readonly step: Step;
  /** When the step is due, in Unix milliseconds. */
  readonly dueAt: number;
  /** Why the step is blocked. Empty if it is not. */
  readonly problem: string;
  /** The cause of a pause, of `problem`, or of a wait that the clock prolongs. */
  readonly blocker?: Blocker | undefined;
  /** Describes an expected wait, which causes no warning. */
  readonly awaited: string;
  readonly isOver: boolean;
}

function resumeCommands({ key, plan }: Pick<RotationRow, 'key' | 'plan'>): string {
  const ofPlan = plan === '' ? '' : ` (for a paused plan, ${lastmile`rotate resume ${plan} --reason '…'`})`;
  return `${lastmile`keys rotation resume ${key} --reason '…'`}${ofPlan}`;
}

export function blockedRotation(key: string, blocker: Blocker): BlockedTask {
  if (blocker.id !== 'key-change-frozen') return { subject: key, blocker };
  const elsewhere = {
    command: lastmileLine`keys prepare ${key} --token OTHER --reason '…'`,
    when: 'the token must stay frozen',
    note: 'create the next version without it',
  };
  return { subject: key, blocker, steps: [elsewhere] };
}

/** @param flaw completes "it is …" */
export function unsuitableBlocker({ version }: KeyVersion, flaw: string): Blocker {
  return {
    id: 'rotation-version-unsuitable',
    version,
    fact: `an operator: its next version already exists and is ${flaw}`,
    advice: `: revoke it with ${lastmile`keys compromise KEY@VERSION --reason '…'`}`,
  };
}

export function alreadyRotating({ key, plan, step }: RotationRow): Failure {
  // At this step only a pause keeps a new rotation from superseding it.
  const way =
    step === 'deactivate'
      ? `it is paused, and ${resumeCommands({ key, plan })} lets the next one start`
      : `${lastmile`keys rotation roll-back ${key} --reason '…'`} ends it`;
  return new Failure(
    'CONFLICT',
    `${key} is already rotating${plan === '' ? '' : `, by plan ${plan}`}: ${lastmile`keys rotation show ${key}`} shows what it waits for, ${way}`,
    { because: 'change-in-progress' },
  );
}

export function dueAt({ step, since, overlapMs, keepMs = 0 }: RotationRow): number {
  if (step === 'queued' || step === 'prepare') return since;
  return since + (step === 'activate' ? overlapMs : keepMs);
}

/** A version with an algorithm that `next` lacks is not replaced, so that callers of that algorithm keep working. */
export function replacedBy(next: number, versions: readonly KeyVersion[]): readonly KeyVersion[] {
  const has = versions.find(({ version }) => version === next)?.algorithms ?? [];
  return versions.filter(
    ({ version, state, algorithms }) =>
      version < next && state === 'active' && algorithms.every((algorithm) => has.includes(algorithm)),
  );
}
