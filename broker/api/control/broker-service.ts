/** Implements the Admin RPCs that manage the process. None accepts a path, so no caller chooses the executable. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { ResponseOf } from '../../proto/message-types.ts';
import type { StoredData } from '../../state/capabilities/row.ts';
import { type OperatorMethods, requireReason, truncateForAudit } from './operator-methods.ts';

export interface BrokerControl {
  /** What a rollback is checked against. Set when the state opens. */
  storedData: StoredData | undefined;
  readonly isDraining: boolean;
  /** Starts an upgrade or a rollback. @throws Failure CONFLICT */
  replace(by: 'installed' | 'previous'): Promise<{ readonly id: string; readonly program: string }>;
  /** Fails health checks immediately and stops the service after `afterMs`. @throws Failure CONFLICT */
  drain(afterMs: number): void;
  /** Returns a GetUpgradeResponse (admin.proto). */
  describe(): Promise<ResponseOf<'Admin', 'GetUpgrade'>>;
  /** Returns why the service needs a restart, or an empty string. */
  restartReason?(): string;
  alarms(): readonly Alarm[];
}

export interface StateSnapshots {
  /** Returns the snapshot's file name in the state directory and its SHA-256 in hex. @throws Failure CONFLICT */
  take(): Promise<{ readonly file: string; readonly sha256: string }>;
  /** Resolves once all earlier entries are published to the audit log's files, or publishing has failed. */
  publish(): Promise<unknown>;
}

const MAX_DRAIN_SECONDS = 3600;

export function serveBroker({ serve, change, position }: OperatorMethods, broker: BrokerControl): void {
  for (const [method, by] of [
    ['UpgradeBroker', 'installed'],
    ['RollBackBroker', 'previous'],
  ] as const)
    serve('Admin', method, async ({ reason }, permission) => {
      requireReason(reason);
      const { value, leafIndex } = await change(
        permission,
        { why: truncateForAudit(reason) },
        async (note) => {
          const { id, program } = await broker.replace(by);
          note({ upgrade: id, program });
          return { id, program };
        },
      );
      return { ...value, log: position(leafIndex) };
    });

  serve('Admin', 'GetUpgrade', () => broker.describe());

  serve('Admin', 'DrainBroker', async ({ reason, afterSeconds }, permission) => {
    requireReason(reason);
    if (afterSeconds > MAX_DRAIN_SECONDS)
      throw new Failure('REQUEST_INVALID', 'a drain may last at most one hour');
    const { leafIndex } = await change(permission, { why: truncateForAudit(reason), afterSeconds }, () =>
      broker.drain(afterSeconds * 1000),
    );
    return { log: position(leafIndex) };
  });
}

export function serveSnapshots(
  { serve, flushRefusals, change, position }: OperatorMethods,
  snapshots: StateSnapshots,
): void {
  serve('Admin', 'SnapshotState', async (_, permission) => {
    const { value: file, leafIndex } = await change(permission, {}, async (note) => {
      const { file, sha256 } = await snapshots.take();
      note({ sha256 });
      await flushRefusals();
      return file;
    });
    await snapshots.publish();
    return { file, log: position(leafIndex) };
  });
}
