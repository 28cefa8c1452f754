/** Implements the Admin RPCs that report outstanding uses of a key version and destroy it. */

import { Failure } from '../../../common/errors/failure.ts';
import type { SharedUses } from '../../../keys/cluster/shared-uses.ts';
import { type LoggedUses, outstandingOf, unseenOf } from '../../../keys/consumers/outstanding.ts';
import type { Destructions } from '../../../keys/destruction/destructions.ts';
import type { KeyCatalog } from '../../../keys/key-catalog.ts';
import type { DestroyKeyVersionRequest__Output } from '../../../proto/gen/lastmile/v1/DestroyKeyVersionRequest.ts';
import type { GetOutstandingRequest__Output } from '../../../proto/gen/lastmile/v1/GetOutstandingRequest.ts';
import { whileWanted } from '../../wire/while-wanted.ts';
import { bounded, type OperatorMethods, operatorOf, requireReason } from '../operator-methods.ts';
import { type AgreementServices, versionWithAgreement } from './key-agreement.ts';
import { type DescribingServices, describeVersion } from './key-description.ts';

export interface DestructionServices extends AgreementServices, DescribingServices {
  readonly catalog: Pick<KeyCatalog, 'find'>;
  readonly destructions: Pick<Destructions, 'list' | 'check' | 'begin'>;
  readonly reader: LoggedUses;
  /** Undefined on a standalone broker. */
  readonly sharedUses?: SharedUses | undefined;
}

export function serveKeyDestruction(
  { serve, auditRead, change, position }: OperatorMethods,
  services: DestructionServices,
): void {
  const { destructions } = services;

  serve<GetOutstandingRequest__Output>('Admin', 'GetOutstanding', async (request, permission, call) => {
    const { key, version: number } = request;
    const version = number === 0 ? undefined : services.catalog.find(key, number);
    if (version === undefined)
      throw new Failure('REQUEST_INVALID', `the key does not exist or has no version ${number}`);
    await auditRead(permission, { key: bounded(key), version: number });
    const { total, byWorkload } = await whileWanted(
      call,
      (signal) =>
        services.sharedUses?.outstanding(version, signal) ?? outstandingOf(services.reader, version, signal),
    );
    return { total, workloads: byWorkload, unseen: unseenOf(version) };
  });

  serve<DestroyKeyVersionRequest__Output>('Admin', 'DestroyKeyVersion', async (request, permission, call) => {
    const { key, version, reason, abandon } = request;
    requireReason(reason);
    const asked = { key, version, abandoned: abandon, by: operatorOf(permission), reason: bounded(reason) };
    // The entry omits the target state, so a crash during the count does not count as a started destruction.
    const { value, leafIndex } = await change(
      permission,
      { version, why: bounded(reason), ...(abandon === 0 ? {} : { abandon }) },
      async (note) => {
        // Check first, so that approvers are not asked to approve an impossible destruction.
        await whileWanted(call, (signal) => destructions.check(asked, signal));
        return versionWithAgreement(
          services,
          permission,
          { method: 'Admin.DestroyKeyVersion', key, wanted: { version, abandon } },
          note,
          () => destructions.begin(asked),
        );
      },
      { key: bounded(key) },
    );
    return {
      version: await describeVersion(value, services),
      log: position(leafIndex),
      unseen: unseenOf(value),
    };
  });
}
