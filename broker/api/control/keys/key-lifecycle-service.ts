/** Implements the Admin RPCs that prepare key versions and change their state. */

import { requiredApprovalRules } from '../../../../policy/decide/rule-quorum.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { KeyAdministration } from '../../../keys/key-administration.ts';
import type { KeyVersion } from '../../../keys/key-catalog.ts';
import {
  type KeyLifecycle,
  stateAfter,
  TRANSITIONS,
  type Transition,
} from '../../../keys/lifecycle/key-lifecycle.ts';
import { requireAccepted } from '../../../keys/rotation/algorithm-switch.ts';
import { truncateForAudit } from '../free-text.ts';
import { type OperatorMethods, operatorOf, requireReason } from '../operator-methods.ts';
import { versionWithKeyApproval } from './key-approval.ts';
import { describeVersion, type KeyDescriptionServices } from './key-description.ts';
import type { RotationServices } from './key-rotation-service.ts';
import { nextSettings, requestedChanges, requireRoleFor, soleTokenOfNext } from './next-settings.ts';
import { describeRecovery } from './theft-recovery.ts';

export interface LifecycleServices extends RotationServices, KeyDescriptionServices {
  readonly administration: Pick<KeyAdministration, 'checkNext' | 'prepareNext'>;
  readonly lifecycle: Pick<KeyLifecycle, 'change' | 'check'>;
}

const TRANSITION_OF = {
  ActivateKeyVersion: 'activate',
  SuspendKeyVersion: 'suspend',
  ResumeKeyVersion: 'resume',
  DeactivateKeyVersion: 'deactivate',
  CompromiseKeyVersion: 'compromise',
} as const satisfies Record<string, Transition>;

/** Returns what the change's first entry says of the new state, from which recovery completes a restriction. */
function targetOf(way: Transition, before: KeyVersion | undefined) {
  if (before === undefined) return { state: TRANSITIONS[way].to };
  const state = stateAfter(way, before);
  if (way === 'suspend' && before.state === 'deactivated') return { state, deactivated: true };
  const isRolledBack = state === 'deactivated' && before.stateMark === 'rolled-back';
  return isRolledBack ? { state, rolledBack: true } : { state };
}

export function serveKeyLifecycle(
  { serve, change, position }: OperatorMethods,
  services: LifecycleServices,
): void {
  serve('Admin', 'PrepareKeyVersion', async (request, permission) => {
    const { key, reason } = request;
    requireReason(reason);
    const { tokens = request.tokens, ...requested } = requestedChanges(request);
    if (request.tokens.length > 0 && tokens !== request.tokens) {
      throw new Failure('REQUEST_INVALID', 'give either `tokens` or `changes.tokens`');
    }
    requireRoleFor(requested, permission, services.policy());
    const { changes, vouched } = nextSettings(services, key, requested, request);
    const other = { ...changes, ...vouched };
    const { value, leafIndex } = await change(
      permission,
      { tokens: tokens.slice(0, 16).map(truncateForAudit), why: reason, ...other },
      (note) =>
        versionWithKeyApproval(
          services,
          permission,
          { method: 'Admin.PrepareKeyVersion', key, wanted: { tokens, ...other } },
          note,
          ({ recheck }) => services.administration.prepareNext(key, tokens, changes, recheck),
        ),
      { key: truncateForAudit(key) },
    );
    return {
      version: await describeVersion(value, services),
      log: position(leafIndex),
      soleToken: soleTokenOfNext(services, value, { tokens }),
    };
  });

  for (const [method, transition] of Object.entries(TRANSITION_OF)) {
    // The five methods have nearly identical requests. They are separate so that roles can allow them individually.
    // The messages of `CompromiseKeyVersion` have every field of the others.
    serve('Admin', method as 'CompromiseKeyVersion', async (request, permission, call) => {
      const { key, version, reason } = request;
      const stillDecrypt = 'stillDecrypt' in request && request.stillDecrypt;
      const way = stillDecrypt === true ? (`${transition} --still-decrypt` as Transition) : transition;
      requireReason(reason);
      if (version === 0) throw new Failure('REQUEST_INVALID', 'a version number is required');
      const lost = { key, version, by: operatorOf(permission), reason };
      // A compromised key is replaced immediately, unless its rotation needs approval.
      const isReplaced =
        transition === 'compromise' &&
        requiredApprovalRules(services.policy(), 'Admin.RotateKey', key).length === 0;
      const target = targetOf(way, services.catalog.find(key, version));
      let wasActive = false;
      const replace = async (): Promise<void> => {
        if (!isReplaced) return;
        // Generating the successor may take minutes. It goes on after the response, so the operator can disable other keys.
        const late = Promise.withResolvers<void>();
        const cancel = call.atAnswerTime(late.resolve);
        const replaced = services.rotations.replaceLost({ ...lost, wasActive });
        await Promise.race([replaced, late.promise]).finally(cancel);
      };
      using waits = new DisposableStack();
      const { value, leafIndex } = await change(
        permission,
        { version, ...target, why: reason },
        (note) =>
          versionWithKeyApproval(
            services,
            permission,
            {
              method: `Admin.${method}`,
              key,
              wanted: { version, ...(stillDecrypt === true ? { stillDecrypt } : {}) },
            },
            note,
            async ({ recheck }) => {
              const current = services.lifecycle.check(way, key, version);
              if (way === 'activate')
                requireAccepted(current, services.catalog, services.policy().keyTerms(key));
              wasActive = current.state === 'active';
              // The version stops now. `SuccessorWait` holds workloads' requests while the next version is generated.
              if (isReplaced && wasActive) waits.defer(services.catalog.awaitNext(key));
              return services.lifecycle.change(way, key, version, 0, undefined, recheck);
            },
          ),
        { key: truncateForAudit(key), isRestrictive: transition !== 'activate' && transition !== 'resume' },
      ).catch(async (error: unknown) => {
        // The version is out of use even though the change is not yet stored or audited.
        if (error instanceof Failure && error.performed === 'yes') await replace();
        throw error;
      });
      await replace();
      return {
        version: await describeVersion(value, services),
        log: position(leafIndex),
        active: services.catalog.find(key, 0)?.version ?? 0,
        ...(transition === 'compromise' && { recovery: describeRecovery(value, services) }),
      };
    });
  }
}
