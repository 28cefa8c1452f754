/** Implements the Admin RPCs that report outstanding uses of a key version and destroy it. */

import type { LogReader } from '../../../audit/reader/log-reader.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { uncountedReason } from '../../../keys/cluster/former-uses.ts';
import type { SharedUses } from '../../../keys/cluster/shared-uses.ts';
import { exposedDataKeysOf } from '../../../keys/consumers/exposed-data-keys.ts';
import {
  type LoggedUses,
  outstandingOf,
  sharingReason,
  undercountReason,
} from '../../../keys/consumers/outstanding-ciphertexts.ts';
import type { Destructions } from '../../../keys/destruction/destructions.ts';
import type { KeyCatalog, KeyVersion } from '../../../keys/key-catalog.ts';
import { withCallSignal } from '../../wire/call-signal.ts';
import { type OperatorMethods, operatorOf, requireReason, truncateForAudit } from '../operator-methods.ts';
import { type KeyApprovalServices, versionWithKeyApproval } from './key-approval.ts';
import { describeVersion, type KeyDescriptionServices } from './key-description.ts';

export interface DestructionServices extends KeyApprovalServices, KeyDescriptionServices {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions'>;
  readonly destructions: Pick<Destructions, 'list' | 'check' | 'begin'>;
  readonly reader: LoggedUses & Pick<LogReader, 'history'>;
  /** Undefined on a standalone broker. */
  readonly sharedUses?: SharedUses | undefined;
}

export function serveKeyDestruction(
  { serve, auditRead, change, position }: OperatorMethods,
  services: DestructionServices,
): void {
  const { destructions } = services;

  serve('Admin', 'GetOutstanding', async (request, permission, call) => {
    const { key, version: number } = request;
    const version = number === 0 ? undefined : services.catalog.find(key, number);
    if (version === undefined)
      throw new Failure('REQUEST_INVALID', `the key does not exist or has no version ${number}`);
    await auditRead(permission, { key: truncateForAudit(key), version: number });
    const counted = await withCallSignal(
      call,
      (signal) =>
        services.sharedUses?.outstanding(version, signal) ?? outstandingOf(services.reader, version, signal),
    );
    const lost = await lostHistoryOf(version, services.reader);
    const { exposedDataKeys, unseen } = await withCallSignal(call, (signal) =>
      exposureOf(version, services, signal),
    );
    const counts = { total: counted.total, workloads: counted.byWorkload, exposedDataKeys };
    const { uncounted = [] } = counted;
    if (uncounted.length > 0) {
      const reasons = [...uncounted.map(uncountedReason), lost].filter(Boolean);
      const uncountedMembers = uncounted.map(({ origin }) => origin);
      return { ...counts, unseen: reasons.join('; '), historyIncomplete: true, uncountedMembers };
    }
    if (lost) return { ...counts, unseen: lost, historyIncomplete: true };
    return { ...counts, unseen: sharingReason(counted) || undercountReason(version) || unseen };
  });

  serve('Admin', 'DestroyKeyVersion', async (request, permission, call) => {
    const { key, version, reason, abandon } = request;
    requireReason(reason);
    const without = [...new Set(request.without)].sort();
    const skipped = without.length === 0 ? {} : { without: truncateForAudit(without.join(' ')) };
    const asked = {
      key,
      version,
      abandoned: abandon,
      without,
      by: operatorOf(permission),
      reason: truncateForAudit(reason),
    };
    // The entry omits the target state, so a crash during the count does not count as a started destruction.
    const { value, leafIndex } = await change(
      permission,
      { version, why: truncateForAudit(reason), ...(abandon === 0 ? {} : { abandon }), ...skipped },
      async (note) => {
        // Check first, so that approvers are not asked to approve an impossible destruction.
        await withCallSignal(call, (signal) => destructions.check(asked, signal));
        return versionWithKeyApproval(
          services,
          permission,
          {
            method: 'Admin.DestroyKeyVersion',
            key,
            wanted: { version, abandon, ...(without.length > 0 && { without }) },
          },
          note,
          () => destructions.begin(asked),
        );
      },
      { key: truncateForAudit(key) },
    );
    return {
      version: await describeVersion(value, services),
      log: position(leafIndex),
      unseen: (await lostHistoryOf(value, services.reader)) || undercountReason(value),
    };
  });
}

async function exposureOf(
  { name, version, purpose, spec, compromisedAt }: KeyVersion,
  { catalog, reader, sharedUses }: DestructionServices,
  signal: AbortSignal,
): Promise<{ readonly exposedDataKeys: number; readonly unseen: string }> {
  if (purpose !== 'encrypt' || !compromisedAt) return { exposedDataKeys: 0, unseen: '' };
  const subject = { name, version, isRsa: spec.type === 'rsa' };
  const here = await exposedDataKeysOf(reader, subject, signal);
  const elsewhere = sharedUses === undefined ? 0 : await sharedUses.exposedAtPeers(subject, signal);
  if (elsewhere === undefined) {
    return {
      exposedDataKeys: here,
      unseen: 'a broker before 0.5.0 cannot count the data keys that it only rewrapped',
    };
  }
  // Nothing can have been rewrapped before the next version existed.
  const next = catalog.versions(name).find((one) => one.version > version);
  const gaps = next === undefined ? [] : await reader.history.gaps({ since: next.createdAt });
  const isPruned = gaps.some(({ cause }) => cause === 'pruned');
  const unseen = isPruned
    ? 'data keys that were only rewrapped are not counted once their entries are pruned'
    : '';
  return { exposedDataKeys: here + elsewhere, unseen };
}

/** Says which part of the version's life the log lacks, or returns ''. Pruning loses nothing: it keeps the totals. */
async function lostHistoryOf(
  { purpose, createdAt }: KeyVersion,
  reader: DestructionServices['reader'],
): Promise<string> {
  if (purpose !== 'encrypt') return '';
  const gaps = await reader.history.gaps({ since: createdAt });
  if (gaps.some(({ cause }) => cause === 'lost'))
    return "the audit log has lost entries from this version's lifetime";
  if (gaps.some(({ cause }) => cause === 'restored'))
    return 'the broker was restored, and encryptions from before the restore may be missing';
  return '';
}
