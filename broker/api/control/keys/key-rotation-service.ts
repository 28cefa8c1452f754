/** Implements the Admin RPCs that start, list, pause, resume and roll back key rotations. */

import { Failure } from '../../../common/errors/failure.ts';
import { problemText } from '../../../keys/blockers/blocker.ts';
import type { KeyConsumers } from '../../../keys/consumers/key-consumers.ts';
import type { KeyCatalog } from '../../../keys/key-catalog.ts';
import type { Rotations } from '../../../keys/rotation/key-rotation.ts';
import type { Rotation } from '../../../keys/rotation/rotation-state.ts';
import type { RotateKeyRequest__Output } from '../../../proto/gen/lastmile/v1/RotateKeyRequest.ts';
import { truncateForAudit } from '../free-text.ts';
import { type OperatorMethods, operatorOf, requireReason } from '../operator-methods.ts';
import { type KeyApprovalServices, withKeyApproval } from './key-approval.ts';
import {
  type NextSettingsServices,
  nextSettings,
  requestedChanges,
  requireRoleFor,
  soleTokenOfNext,
} from './next-settings.ts';

export interface RotationServices extends KeyApprovalServices, NextSettingsServices {
  readonly catalog: KeyCatalog;
  readonly consumers: KeyConsumers;
  readonly rotations: Pick<
    Rotations,
    | 'scheduleOf'
    | 'begin'
    | 'activationBlocker'
    | 'confirm'
    | 'list'
    | 'of'
    | 'pause'
    | 'rollBack'
    | 'replaceLost'
  >;
}

/** Ten years. */
const MAX_SECONDS = 315_360_000;

export function serveKeyRotations(
  { serve, change, position }: OperatorMethods,
  services: RotationServices,
): void {
  const { rotations } = services;
  const describe = (rotation: Rotation) => {
    if (rotation.problem !== '') return describeRotation(rotation);
    const blocker = rotations.activationBlocker(rotation);
    return describeRotation({ ...rotation, blocker, problem: problemText(blocker) });
  };

  serve('Admin', 'ListRotations', () => ({ rotations: rotations.list().map(describe) }));

  serve('Admin', 'RotateKey', async (request, permission) => {
    const { key, reason, noWait } = request;
    requireReason(reason);
    const requested = requestedChanges(request);
    requireRoleFor(requested, permission, services.policy());
    const { changes, vouched } = nextSettings(services, key, requested, request);
    const { overlapMs, keepMs } = rotationDurations(request);
    const by = operatorOf(permission);
    // Include `noWait` only when set, so that approvals given before the field existed still match.
    const options = { ...changes, ...vouched, ...(noWait ? { noWait } : {}) };
    const wanted = { overlapMs: overlapMs ?? null, keepMs: keepMs ?? null, ...options };
    const asked = { method: 'Admin.RotateKey', key, wanted } as const;
    const rotation = { key, by, reason, overlapMs, keepMs, isUrgent: noWait, changes, ...vouched };
    const { value, leafIndex } = await change(
      permission,
      {
        why: reason,
        ...(overlapMs === undefined ? {} : { overlapMs }),
        ...(keepMs === undefined ? {} : { keepMs }),
        ...options,
      },
      (note) =>
        withKeyApproval(services, permission, asked, note, ({ recheck }) =>
          rotations.begin(rotation, recheck),
        ),
      { key: truncateForAudit(key) },
    );
    const next = value.version === 0 ? undefined : services.catalog.find(key, value.version);
    return {
      rotation: describe(value),
      log: position(leafIndex),
      soleToken: soleTokenOfNext(services, next, changes),
    };
  });

  serve('Admin', 'ConfirmRotation', async ({ key, version, reason }, permission) => {
    requireReason(reason);
    const { leafIndex } = await change(
      permission,
      { version, why: reason },
      () => rotations.confirm(key, version),
      { key: truncateForAudit(key) },
    );
    return { log: position(leafIndex) };
  });

  const CHANGES = {
    PauseRotation: (key: string) => rotations.pause(key, true),
    ResumeRotation: (key: string) => rotations.pause(key, false),
    RollBackRotation: (key: string, by: string, reason: string) => rotations.rollBack(key, { by, reason }),
  } as const;
  for (const [method, run] of Object.entries(CHANGES)) {
    serve('Admin', method as keyof typeof CHANGES, async ({ key, reason }, permission) => {
      requireReason(reason);
      const { value, leafIndex } = await change(
        permission,
        { why: reason },
        () => run(key, operatorOf(permission), reason),
        {
          key: truncateForAudit(key),
        },
      );
      return { rotation: describe(value), log: position(leafIndex) };
    });
  }
}

/** Returns the requested durations. Undefined means the policy's value. @throws Failure REQUEST_INVALID */
export function rotationDurations(
  request: Pick<
    RotateKeyRequest__Output,
    'overlapSeconds' | '_overlapSeconds' | 'keepSeconds' | '_keepSeconds'
  >,
): { readonly overlapMs: number | undefined; readonly keepMs: number | undefined } {
  // An absent field decodes as 0, so use the synthetic oneof to detect presence.
  return {
    overlapMs: request._overlapSeconds === undefined ? undefined : milliseconds(request.overlapSeconds),
    keepMs: request._keepSeconds === undefined ? undefined : milliseconds(request.keepSeconds),
  };
}

function milliseconds(seconds = 0): number {
  if (seconds > MAX_SECONDS) throw new Failure('REQUEST_INVALID', 'a rotation may last at most ten years');
  return seconds * 1000;
}

export function describeRotation({
  key,
  version,
  step,
  dueAt,
  isPaused,
  problem,
  by,
  reason,
  plan,
  awaited,
  isOver,
  blocker,
}: Rotation) {
  const goesOn = blocker?.id === 'rotation-awaits-clients' && blocker.goesOn;
  return {
    key,
    version,
    step: isOver ? '' : step,
    dueAt: new Date(dueAt).toISOString(),
    paused: isPaused,
    problem,
    by,
    reason,
    plan,
    awaited,
    ...(blocker && problem !== '' && { problemId: blocker.id }),
    ...(goesOn && { activatesBy: new Date(blocker.untilMs).toISOString() }),
  };
}
