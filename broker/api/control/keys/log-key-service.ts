/** Implements Admin.RotateLogKey. The general rotation RPCs list, pause and roll back the rotation. */

import { truncateForAudit } from '../free-text.ts';
import { type OperatorMethods, operatorOf, requireReason } from '../operator-methods.ts';
import { withKeyApproval } from './key-approval.ts';
import { describeRotation, type RotationServices, rotationDurations } from './key-rotation-service.ts';

interface LogKeyServices extends RotationServices {
  readonly logKeyName: string;
  readonly verifierKeys: () => readonly string[];
}

export function serveLogKey({ serve, change, position }: OperatorMethods, services: LogKeyServices): void {
  const { logKeyName: key, rotations } = services;
  serve('Admin', 'RotateLogKey', async (request, permission) => {
    requireReason(request.reason);
    const { noWait } = request;
    const [reason, token] = [request.reason, truncateForAudit(request.token)];
    const { overlapMs } = rotationDurations(request);
    const algorithm = truncateForAudit(request.algorithm);
    // Include the algorithm only when set, so that approvals given before the field existed still match.
    const wanted = {
      token,
      noWait,
      ...(overlapMs === undefined ? {} : { overlapMs }),
      ...(algorithm === '' ? {} : { algorithm }),
    };
    const by = operatorOf(permission);
    const asked = { method: 'Admin.RotateLogKey', key, wanted } as const;
    const rotation = {
      key,
      by,
      reason,
      token,
      changes: { algorithm },
      overlapMs,
      isUrgent: noWait,
      isOfLog: true as const,
    };
    const { value, leafIndex } = await change(
      permission,
      { why: reason, ...wanted },
      (note) =>
        withKeyApproval(services, permission, asked, note, ({ recheck }) =>
          rotations.begin(rotation, recheck),
        ),
      { key },
    );
    return {
      rotation: describeRotation(value),
      verifierKeys: services.verifierKeys(),
      log: position(leafIndex),
    };
  });
}
