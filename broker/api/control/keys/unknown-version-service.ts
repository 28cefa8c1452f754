/** Implements the Admin RPCs that list, adopt and dismiss token objects whose version numbers the catalog lacks. */

import { isKeyName } from '../../../../policy/names/key-name.ts';
import type { Clearance } from '../../../approvals/governed-change.ts';
import type { AddAuditDetail } from '../../../audit/entry/audited-change.ts';
import { commandName } from '../../../base/command-hint.ts';
import { MAX_UNKNOWN_OBJECTS } from '../../../base/methods.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { sha256Text } from '../../../keys/algorithms.ts';
import { type KeyVersion, settingsOf } from '../../../keys/key-catalog.ts';
import { type Adoption, planAdoption } from '../../../keys/unknown/adoption.ts';
import type { LoggedStates } from '../../../keys/unknown/logged-states.ts';
import type { UnknownObject, UnknownVersions } from '../../../keys/unknown/unknown-versions.ts';
import { guessCounterOf } from '../../../keyuse/enforcement/guess-counter.ts';
import type { AdoptUnknownVersionsRequest__Output } from '../../../proto/gen/lastmile/v1/AdoptUnknownVersionsRequest.ts';
import type { DismissUnknownVersionsRequest__Output } from '../../../proto/gen/lastmile/v1/DismissUnknownVersionsRequest.ts';
import type { Port } from '../../../state/sqlite/port.ts';
import type { BudgetRows } from '../../../state/tables/budget-rows.ts';
import type { Dismissals } from '../../../state/tables/object-dismissals.ts';
import { type OperatorMethods, type Permission, requireReason } from '../operator-methods.ts';
import { withKeyApproval } from './key-approval.ts';
import { describeVersion } from './key-description.ts';
import type { KeyServices } from './key-service.ts';

export interface UnknownVersionParts {
  readonly versions: Pick<UnknownVersions, 'search' | 'known'>;
  readonly dismissals: Dismissals;
  readonly budgets: Port<Pick<BudgetRows, 'spend'>>;
  readonly loggedStates: (key: string) => Promise<LoggedStates>;
}

type Selection = DismissUnknownVersionsRequest__Output;
type ObjectName = Selection['objects'][number];

export function serveUnknownVersions(
  { serve, change, auditRead, position }: OperatorMethods,
  services: KeyServices,
  unknown: UnknownVersionParts,
): void {
  serve('Admin', 'ListUnknownVersions', async (request, permission) => {
    const { keys, withDismissed } = request;
    for (const key of keys) requireKeyName(key);
    const { objects, ofOtherKeys, unsearched } = await unknown.versions.search(keys, { withDismissed });
    await auditRead(permission, {
      found: objects.length + ofOtherKeys.length,
      unsearched: unsearched.length,
    });
    const describe = (object: UnknownObject) => ({
      key: object.key,
      version: object.version,
      token: object.token.name,
      tokenSerial: object.tokenSerial,
      ckaId: object.ckaId,
      dismissed: unknown.dismissals.has(object),
    });
    return { objects: objects.map(describe), ofOtherKeys: ofOtherKeys.map(describe), unsearched };
  });

  serve('Admin', 'DismissUnknownVersions', async (request, permission) => {
    const { leafIndex } = await changeObjects(request, permission, (objects, note) =>
      withImportApproval(permission, request.key, { dismiss: objects.map(nameOf) }, note, async () => {
        for (const object of objects) await unknown.dismissals.add(object);
      }),
    );
    return { log: position(leafIndex) };
  });

  serve('Admin', 'AdoptUnknownVersions', async (request, permission) => {
    const { value, leafIndex } = await changeObjects(request, permission, (objects, note) =>
      adoptAll(request, permission, objects, note),
    );
    const versions = await Promise.all(value.adopted.map((version) => describeVersion(version, services)));
    return { versions, refused: value.refused, recordsLocked: value.recordsLocked, log: position(leafIndex) };
  });

  /** A refused version does not stop the others, so that one planted object cannot hold up a recovery. */
  async function adoptAll(
    { key, algorithms, reason }: AdoptUnknownVersionsRequest__Output,
    permission: Permission,
    objects: readonly UnknownObject[],
    note: AddAuditDetail,
  ) {
    const adopted: KeyVersion[] = [];
    const refused: { version: number; why: string }[] = [];
    const refuse = (version: number, error: unknown): void => {
      if (!(error instanceof Failure)) throw error;
      refused.push({ version, why: `${error.reason}: ${error.message}` });
      note({ refused: refused.map((one) => one.version) });
    };
    // Check first, so that approvers see only what can be adopted.
    const plans: Adoption[] = [];
    for (const [version, claims] of Map.groupBy(objects, ({ version }) => version)) {
      try {
        plans.push(await planAdoption(services, claims, algorithms));
      } catch (error) {
        refuse(version, error);
      }
    }
    if (plans.length === 0) return { adopted, refused, recordsLocked: false };
    const states = await unknown.loggedStates(key);
    const wanted = { adopt: plans.map(approvedFacts) };
    return withImportApproval(permission, key, wanted, note, async ({ recheck }) => {
      const recordsLocked = await lockRecords(key);
      note({ recordsLocked });
      for (const plan of plans) {
        const { number } = plan.request;
        try {
          adopted.push(
            await adoptOne(permission, plan, states.get(number) ?? 'deactivated', reason, recheck),
          );
          note({ adopted: adopted.map(({ version }) => version) });
        } catch (error) {
          // While nothing has changed, a lapse refuses the whole request and releases its approval.
          if (adopted.length === 0 && !recordsLocked) recheck();
          refuse(number, error);
        }
      }
      return { adopted, refused, recordsLocked };
    });
  }

  /** Each version gets its own entries, because recovery reads one version's `settings` from an entry. */
  async function adoptOne(
    permission: Permission,
    plan: Adoption,
    state: 'deactivated' | 'suspended' | 'compromised',
    reason: string,
    recheck: () => void,
  ) {
    const { request, replicas } = plan;
    const { value } = await change(
      permission,
      { ...approvedFacts(plan), why: reason },
      async (note) => {
        const version = await services.administration.adoptUnknown(request, replicas, state, recheck);
        note({ settings: settingsOf(version) });
        return version;
      },
      { key: request.name },
    );
    return value;
  }

  /** The guess counts were lost with the versions. Call this before a version can decrypt. */
  async function lockRecords(key: string): Promise<boolean> {
    const limit = services.policy().guessLimitOf(key);
    if (limit === undefined) return false;
    await unknown.budgets.spend(guessCounterOf(key, limit.epoch));
    return true;
  }

  /** Validates a selection, and runs an audited change on its objects. */
  function changeObjects<T>(
    request: Selection,
    permission: Permission,
    run: (objects: readonly UnknownObject[], note: AddAuditDetail) => Promise<T>,
  ) {
    const { key, reason } = request;
    requireReason(reason);
    requireKeyName(key);
    if (request.objects.length === 0 || request.objects.length > MAX_UNKNOWN_OBJECTS)
      throw new Failure('REQUEST_INVALID', `name between 1 and ${MAX_UNKNOWN_OBJECTS} objects`);
    return change(
      permission,
      { why: reason },
      async (note) => {
        const objects = await selected(unknown.versions, request);
        note({ objects: objects.map((one) => ({ ...nameOf(one), ckaId: one.ckaId.slice(0, 64) })) });
        return run(objects, note);
      },
      { key },
    );
  }

  /** Chooses the rule as `ImportKey` does: without one for imports, a further version needs that for preparing one. */
  function withImportApproval<T>(
    permission: Permission,
    key: string,
    wanted: { readonly [action: string]: unknown },
    note: AddAuditDetail,
    run: (clearance: Clearance) => Promise<T>,
  ): Promise<T> {
    const hasImportRule = services.policy().lifecycleQuorum('Admin.ImportKey', key) !== undefined;
    const isNewKey = services.catalog.versions(key).length === 0;
    const method = hasImportRule || isNewKey ? 'Admin.ImportKey' : 'Admin.PrepareKeyVersion';
    return withKeyApproval(services, permission, { method, key, wanted }, note, run);
  }
}

/** Searches the tokens only if the last listing lacks an object, so that adopting many keys costs one listing. */
async function selected(
  versions: UnknownVersionParts['versions'],
  { key, objects }: Selection,
): Promise<readonly UnknownObject[]> {
  const idOf = (object: ObjectName): string => JSON.stringify(nameOf(object));
  const wanted = new Set(objects.map(idOf));
  const isWanted = (object: UnknownObject): boolean => wanted.has(idOf(object));
  const cached = versions.known(key).filter(isWanted);
  if (cached.length === wanted.size) return cached;
  const found = (await versions.search([key], { withDismissed: true })).objects.filter(isWanted);
  if (found.length === wanted.size) return found;
  throw new Failure(
    'CONFLICT',
    `an object is not an unknown version of ${key}, or its token is unavailable: list them again with ${commandName('keys unknown')}`,
    { because: 'object-unsuitable' },
  );
}

function nameOf({ version, tokenSerial, ckaId }: ObjectName) {
  return { version, tokenSerial, ckaId };
}

function approvedFacts({ request, replicas }: Adoption) {
  return {
    version: request.number,
    algorithms: [...request.algorithms],
    objects: replicas.map(({ token, attributes: { ckaId, publicKey } }) => ({
      tokenSerial: token.knownSerial ?? '',
      ckaId,
      ...(publicKey.length > 0 && { publicKeySha256: sha256Text(publicKey) }),
    })),
  };
}

function requireKeyName(key: string): void {
  if (!isKeyName(key))
    throw new Failure('REQUEST_INVALID', `${JSON.stringify(key.slice(0, 128))} is not a key name`);
}
