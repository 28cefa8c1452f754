/** Implements the Admin RPCs that manage the process. None accepts a path, so no caller chooses the executable. */

import { commandName } from '../../base/command-hint.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { Failure } from '../../common/errors/failure.ts';
import { takeOverrideProof } from '../../common/state-files/override-proof.ts';
import type { BrokerFiles } from '../../proto/gen/lastmile/v1/BrokerFiles.ts';
import type { ResponseOf } from '../../proto/message-types.ts';
import type { StoredData } from '../../state/capabilities/row.ts';
import { type OperatorMethods, type Permission, requireReason } from './operator-methods.ts';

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

export function serveBroker(
  { serve, change, position }: OperatorMethods,
  broker: BrokerControl,
  brokerFiles?: () => Promise<BrokerFiles>,
): void {
  async function describe(): Promise<ResponseOf<'Admin', 'GetUpgrade'>> {
    const described = await broker.describe();
    if (!described.rollbackNeedsHost) return described;
    return { ...described, stateDirectory: (await brokerFiles?.())?.stateDirectory };
  }

  /** Returns true if the rollback needs access to the host. @throws Failure POLICY_DENIED unless `secret` proves it */
  async function checkHostAccess(secret: string): Promise<boolean> {
    const { rollbackNeedsHost, stateDirectory, program, previous } = await describe();
    if (!rollbackNeedsHost) return false;
    const builds = { before: program ?? '', after: previous ?? '' };
    if (stateDirectory && (await takeOverrideProof(stateDirectory, builds, secret))) return true;
    throw new Failure(
      'POLICY_DENIED',
      `${rollbackNeedsHost}: run ${commandName('upgrade')} as root on the broker's host`,
    );
  }

  async function replace(
    by: 'installed' | 'previous',
    reason: string,
    permission: Permission,
    override = '',
  ) {
    requireReason(reason);
    const { value, leafIndex } = await change(permission, { why: reason }, async (note) => {
      if (by === 'previous' && (await checkHostAccess(override))) note({ override: true });
      const { id, program } = await broker.replace(by);
      note({ upgrade: id, program });
      return { id, program };
    });
    return { ...value, log: position(leafIndex) };
  }

  serve('Admin', 'UpgradeBroker', ({ reason }, permission) => replace('installed', reason, permission));
  serve('Admin', 'RollBackBroker', ({ reason, override }, permission) =>
    replace('previous', reason, permission, override),
  );
  serve('Admin', 'GetUpgrade', describe);

  serve('Admin', 'DrainBroker', async ({ reason, afterSeconds }, permission) => {
    requireReason(reason);
    if (afterSeconds > MAX_DRAIN_SECONDS)
      throw new Failure('REQUEST_INVALID', 'a drain may last at most one hour');
    const { leafIndex } = await change(permission, { why: reason, afterSeconds }, () =>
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
