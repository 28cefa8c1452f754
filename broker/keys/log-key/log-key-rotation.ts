/**
 * Implements the rotation steps for the audit log's signing key.
 *
 * `Rotations` stores and schedules the rotation, as for any key. Each step is idempotent: it changes the catalog, then
 * syncs `LogSigners`. Activating the next version is irreversible. It is durable before the old version signs the
 * handover, so a rotation that can still be rolled back never has a handover signature.
 */

import { formatDuration } from '../../../policy/names/duration.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { RotationRow } from '../../state/tables/rotation-rows.ts';
import type { SharedKeys } from '../cluster/shared-keys.ts';
import type { KeyAdministration } from '../key-administration.ts';
import type { KeyCatalog, KeyVersion } from '../key-catalog.ts';
import { isInService } from '../key-state.ts';
import { OR_ES256 } from '../log-key-algorithm.ts';
import { STATUS_MAX_AGE_SECONDS } from '../publication/key-set.ts';
import { holdersOf, isLost } from '../replicas.ts';
import { OVERLAP_OF_SIGNATURES_MS, URGENT } from '../rotation/plan-rotation.ts';
import { auditedKeyChange, type LogKeySteps } from '../rotation/rotation-steps.ts';
import type { TokenKeys } from '../token-keys.ts';
import type { LogSigners } from './log-signers.ts';

export interface LogKeyOptions {
  readonly signers: LogSigners;
  readonly catalog: KeyCatalog;
  readonly keys: TokenKeys;
  readonly sharedKeys?: Pick<SharedKeys, 'requireEverywhere'> | undefined;
  readonly administration: Pick<KeyAdministration, 'checkNextLogKey' | 'prepareNextLogKey'>;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly clock: { now(): number };
  /** True if the broker serves /jwks.json. */
  readonly isPublishing: () => boolean;
}

type Requester = Pick<RotationRow, 'key' | 'by' | 'reason'>;

export function logKeySteps(options: LogKeyOptions): LogKeySteps {
  const { signers, catalog, keys, administration, clock } = options;
  const { key } = signers;
  const rollBack = lastmile`keys rotation roll-back ${key} --reason '…'`;
  const prepared = () => catalog.versions(key).findLast(({ state }) => state === 'pre-activation');

  /** Returns the active version. Throws Failure CONFLICT if there is none that can sign a key list. */
  const inUse = (): KeyVersion => {
    const version = catalog.find(key, 0);
    if (version !== undefined && !isLost(version, keys)) return version;
    throw new Failure(
      'CONFLICT',
      `the log has no key that can sign for its successor: create one with ${lastmile`keys create ${key} --purpose sign --algorithm Ed25519`} ${OR_ES256} and distribute it to verifiers`,
      { because: 'key-state' },
    );
  };

  const changeState = (version: KeyVersion, state: 'active' | 'deactivated', requester: Requester) => {
    const method = state === 'active' ? 'Admin.ActivateKeyVersion' : 'Admin.DeactivateKeyVersion';
    return auditedKeyChange(method, requester, { version: version.version, state }, options, async () => {
      const [changed] = (await catalog.changeStates([version], state)) ?? [];
      if (changed === undefined) {
        throw new Failure('CONFLICT', `${version.id} has changed meanwhile`, {
          because: 'changed-concurrently',
        });
      }
      return changed;
    });
  };

  /** Leaves the newest active version as the only one that signs. */
  const retireOthers = async (requester: Requester): Promise<'over'> => {
    const kept = catalog.find(key, 0);
    // Choose before any await, during which a reload of the catalog replaces `kept` with a copy.
    const others = catalog.versions(key).filter((one) => one !== kept && isInService(one.state));
    // The old version must sign the handover while it is still active.
    if (others.some(({ state }) => state === 'active')) {
      await signers.sync(keys);
    }
    for (const version of others) {
      await changeState(version, 'deactivated', requester);
    }
    await signers.sync(keys);
    return 'over';
  };

  return {
    key,
    plan({ by, reason, token: named, changes, overlapMs = OVERLAP_OF_SIGNATURES_MS, isUrgent = false }) {
      const version = inUse();
      const token = named || holdersOf(version, keys)[0]!;
      const [nextAlgorithm] = administration.checkNextLogKey(token, changes?.algorithm)[0].algorithms;
      const cachedMs = STATUS_MAX_AGE_SECONDS * 1000;
      if (overlapMs < cachedMs && !isUrgent && options.isPublishing()) {
        throw new Failure(
          'REQUEST_INVALID',
          `verifiers may keep /jwks.json for ${formatDuration(cachedMs)}: a shorter overlap needs ${lastmile`audit rotate-key --token ${token} --algorithm ${String(nextAlgorithm)} --overlap ${Math.max(1, Math.ceil(overlapMs / 1000))}s --no-wait --reason '…'`}`,
        );
      }
      return {
        ...URGENT,
        key,
        by,
        reason,
        token,
        algorithm: nextAlgorithm === version.algorithms[0] ? '' : nextAlgorithm!,
        overlapMs,
        version: 0,
        step: 'prepare',
        since: clock.now(),
      };
    },

    async prepare(row) {
      const { token = '', algorithm } = row;
      let next = prepared();
      if (next === undefined) {
        // Check before writing the audit entry, because a blocked step is retried repeatedly.
        inUse();
        administration.checkNextLogKey(token, algorithm);
        next = await auditedKeyChange('Admin.PrepareKeyVersion', row, { tokens: [token] }, options, () =>
          administration.prepareNextLogKey(token, algorithm),
        );
      }
      await signers.sync(keys);
      return { ...row, version: next.version, step: 'activate', since: clock.now() };
    },

    async activate(row) {
      const next = catalog.find(key, row.version);
      if (next?.state === 'pre-activation') {
        // The log may have been restored from a copy that lacks the list.
        await signers.sync(keys);
        for (const needed of (await signers.isHandedTo(next))
          ? [next]
          : [catalog.find(key, 0) ?? inUse(), next]) {
          const proofs = await Promise.all(needed.objects.map((object) => keys.selfTestNow(needed, object)));
          if (!proofs.includes(true))
            throw new Failure(
              'TOKEN_UNREACHABLE',
              `no token can verify ${needed.id} now, and the hand-over needs both versions; if it is permanently lost: ${rollBack}`,
            );
        }
        await options.sharedKeys?.requireEverywhere(next);
        await changeState(next, 'active', row);
      }
      return { ...row, step: 'deactivate', since: clock.now() };
    },

    deactivate: retireOthers,

    async rollBack(row) {
      const next = row.version > 0 ? catalog.find(key, row.version) : undefined;
      const isFinal =
        next?.state === 'pre-activation'
          ? !isLost(next, keys) && (await signers.isHandedTo(next))
          : next?.state === 'active';
      if (next !== undefined && isFinal) {
        throw new Failure(
          'CONFLICT',
          `${next.id} has taken over, and a retired key cannot be restored: rotate again with ${lastmile`audit rotate-key --reason '…'`}`,
          { because: 'key-state' },
        );
      }
      await retireOthers(row);
    },
  };
}
