/** Connects rotations and bulk plans to each other and to the state, the policy and notifications. */

import { isWalletKey, rotationTerms } from '../../../policy/rule/wallet-keys.ts';
import type { Notification } from '../../api/egress/notification.ts';
import { isInService } from '../../keys/key-state.ts';
import { type LogKeyOptions, logKeySteps } from '../../keys/log-key/log-key-rotation.ts';
import { distinctPublicKeys } from '../../keys/public-keys.ts';
import { RotationPlans, type RotationPlansOptions } from '../../keys/rotation/bulk/rotation-plans.ts';
import { Rotations, type RotationsOptions } from '../../keys/rotation/key-rotation.ts';
import { AUTOMATIC } from '../../keys/rotation/plan-rotation.ts';
import { RecordStore } from '../../state/records/record-store.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { KeySetAgeRows } from '../../state/tables/key-set-age-rows.ts';
import { PlanRows } from '../../state/tables/plan-rows.ts';
import { RestoreRows } from '../../state/tables/restore-rows.ts';
import { RotationRows } from '../../state/tables/rotation-rows.ts';
import { checkNextIssuerKey, nextIssuerKeyBlocker } from '../policy/issuer-validity.ts';
import type { PolicyHolder } from '../policy/policy-holder.ts';

type RotationDependencies = Pick<
  RotationsOptions,
  | 'catalog'
  | 'consumers'
  | 'freezes'
  | 'administration'
  | 'unknownVersions'
  | 'lifecycle'
  | 'minDecrypt'
  | 'audit'
  | 'clock'
  | 'onChange'
  | 'log'
  | 'cluster'
  | 'writes'
  | 'sharedUses'
> &
  Omit<LogKeyOptions, 'isPublishing' | 'signers'> &
  Partial<Pick<LogKeyOptions, 'signers'>> &
  Pick<RotationPlansOptions, 'keys' | 'freezes' | 'reader' | 'generation'> & {
    readonly store: StateStore;
    readonly policy: Pick<PolicyHolder, 'current' | 'follow'>;
    /** Sends a notification. Never throws. */
    readonly enqueueNotification: (type: Notification['type'], data: Notification['data']) => void;
  };

export interface RotationComponents extends AsyncDisposable {
  readonly rotations: Rotations;
  readonly plans: RotationPlans;
}

/** Opens rotations and plans, and resumes any that are in progress. */
export async function openRotationComponents({
  store,
  policy,
  enqueueNotification,
  signers,
  ...needs
}: RotationDependencies): Promise<RotationComponents> {
  const keySetAges = portOf(KeySetAgeRows, store);
  const noteAges = (): void => {
    for (const { as, maxAgeMs } of policy.current.publications)
      keySetAges.handOut(as, maxAgeMs, needs.clock.now()).catch((error: unknown) =>
        needs.log('warn', "cannot record a key set's cache lifetime", {
          path: as,
          error: String(error),
        }),
      );
  };
  noteAges();
  const restore = new RestoreRows(store).last();
  const common = {
    ...needs,
    restoredAt: restore && Date.parse(restore.at),
    terms: (key: string) => rotationTerms(policy.current, key, needs.catalog.find(key, 0)),
  };
  const plans: RotationPlans = await RotationPlans.open({
    ...common,
    store: portOf(PlanRows, store),
    records: new RecordStore(store),
    rotations: () => rotations,
    // A version is an issuer if a successor without a certificate would be rejected.
    isIssuer: (version) =>
      checkNextIssuerKey(
        policy.current.certificateProfiles,
        { id: version.id, publicKeys: [] },
        distinctPublicKeys(version),
      ) !== undefined,
    isWallet: (version) => isWalletKey(policy.current, version.name, version),
    onLate: ({ id, deadline }) =>
      enqueueNotification('rotation.late', { plan: id, deadline: new Date(deadline).toISOString() }),
  });
  const isPublishing = (): boolean => policy.current.publications.length > 0;
  const logKey = signers && logKeySteps({ ...needs, signers, isPublishing });
  const rotations = await Rotations.open({
    ...common,
    logKey,
    store: portOf(RotationRows, store),
    keySetAges,
    isImportUnchecked: (key) =>
      policy.current.lifecycleQuorum('Admin.ActivateKeyVersion', key) !== undefined &&
      ['Admin.ImportKey', 'Admin.PrepareKeyVersion'].every(
        (method) => policy.current.lifecycleQuorum(method, key) === undefined,
      ),
    missingIssuerCertificate: (next) =>
      nextIssuerKeyBlocker(
        policy.current.certificateProfiles,
        { id: next.id, publicKeys: distinctPublicKeys(next) },
        needs.catalog
          .versions(next.name)
          .filter(({ version }) => version < next.version)
          .flatMap(distinctPublicKeys),
      ),
    isPlanPaused: (id) => plans.isPaused(id),
    onStopped: ({ key, version }) => enqueueNotification('rotation.stopped', { key, version }),
    onUnconfirmed: ({ key, version }, todo) => {
      const { rotation, owner = '' } = policy.current.keyTerms(key) ?? {};
      enqueueNotification('rotation.waiting', {
        key,
        version,
        needs: rotation?.needs ?? 'certificate',
        owner,
        todo,
      });
    },
    onChange: (key) => {
      needs.onChange?.(key);
      plans.wake();
    },
  });
  policy.follow(() => {
    noteAges();
    rotations.recheck();
  });
  // After a crash during a rollback, log replay ends the rotation but leaves its new version in service.
  const hasLeftoverVersion = (key: string): boolean =>
    rotations.of(key) === undefined &&
    needs.catalog.versions(key).filter(({ state }) => isInService(state)).length > 1;
  // Skip this in a cluster, where replay works differently and the extra version may be another broker's.
  if (logKey !== undefined && needs.cluster === undefined && hasLeftoverVersion(logKey.key))
    await logKey
      .rollBack({ key: logKey.key, version: 0, by: AUTOMATIC, reason: 'its rotation has ended' })
      .catch((error: unknown) =>
        needs.log('warn', "the log's key list is not up to date", { error: String(error) }),
      );
  return {
    rotations,
    plans,
    [Symbol.asyncDispose]: async () => void (await Promise.all([plans.close(), rotations.close()])),
  };
}
