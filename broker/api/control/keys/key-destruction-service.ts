/** Implements the Admin RPCs that report outstanding uses of a key version and destroy it. */

import type { LogReader } from '../../../audit/reader/log-reader.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { SharedUses } from '../../../keys/cluster/shared-uses.ts';
import { exposedDataKeysOf } from '../../../keys/consumers/exposed-data-keys.ts';
import { type LoggedUses, sharingReason } from '../../../keys/consumers/outstanding-ciphertexts.ts';
import { reasonsOf } from '../../../keys/destruction/data-loss.ts';
import { destroyCommand } from '../../../keys/destruction/destroy-command.ts';
import type { Destructions } from '../../../keys/destruction/destructions.ts';
import type { Read } from '../../../keys/destruction/read-search.ts';
import type { RecentReads } from '../../../keys/destruction/recent-reads.ts';
import type { KeyCatalog, KeyVersion } from '../../../keys/key-catalog.ts';
import { earliestUse } from '../../../keys/provenance.ts';
import { withCallSignal } from '../../wire/call-signal.ts';
import { truncateForAudit } from '../free-text.ts';
import { type OperatorMethods, operatorOf, requireReason } from '../operator-methods.ts';
import { type KeyApprovalServices, versionWithKeyApproval } from './key-approval.ts';
import { describeVersion, type KeyDescriptionServices } from './key-description.ts';
import { describeRecovery } from './theft-recovery.ts';

export interface DestructionServices extends KeyApprovalServices, KeyDescriptionServices {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions' | 'compromised'>;
  readonly destructions: Pick<Destructions, 'list' | 'check' | 'begin' | 'dependentsOf'>;
  readonly reader: LoggedUses & Pick<LogReader, 'history'>;
  readonly sharedUses: Pick<SharedUses, 'exposedAtPeers'>;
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
    const counted = await withCallSignal(call, (signal) => destructions.dependentsOf(version, signal));
    const { exposedDataKeys, unseen } = await withCallSignal(call, (signal) =>
      exposureOf(version, services, signal),
    );
    const counts = {
      total: counted.total,
      workloads: counted.byWorkload,
      exposedDataKeys,
      recovery: describeRecovery(version, services),
      ...describeReads(counted.reads),
    };
    const { uncounted = [], gaps } = counted;
    const historyIncomplete = gaps.length > 0;
    const accepted = { abandoned: counted.total, despiteGaps: historyIncomplete };
    const command = destroyCommand(`${version.name}@${version.version}`, accepted);
    const doubts = [reasonsOf(gaps), sharingReason(counted, command) || unseen];
    return {
      ...counts,
      unseen: doubts.filter((doubt) => doubt !== '').join('; '),
      historyIncomplete,
      uncountedMembers: uncounted.map(({ origin }) => origin),
    };
  });

  serve('Admin', 'DestroyKeyVersion', async (request, permission, call) => {
    const { key, version, reason, abandon, despiteGaps, despiteReads, acceptReads } = request;
    requireReason(reason);
    const asked = {
      key,
      version,
      abandoned: abandon,
      by: operatorOf(permission),
      reason,
    };
    // Include these only when set, so that approvals given before the fields existed still match.
    const overrides = {
      ...(despiteGaps && { despiteGaps }),
      ...(despiteReads && { despiteReads }),
      ...(acceptReads && { acceptReads }),
    };
    // The entry omits the target state, so a crash during the count does not count as a started destruction.
    const { value, leafIndex } = await change(
      permission,
      {
        version,
        why: asked.reason,
        ...(abandon !== 0 && { abandon }),
        ...withoutDetail(request.without),
        ...overrides,
      },
      async (note) => {
        // Check first, so that approvers are not asked to approve an impossible destruction.
        const { gaps, reads, readWarning } = await withCallSignal(call, (signal) =>
          destructions.check({ ...asked, without: request.without, ...overrides }, signal),
        );
        // Approvers sign each gap and read, so their approval does not cover one that appears later.
        const without = [...new Set(gaps.map(({ id }) => id))].sort();
        note({ ...withoutDetail(without), ...readsDetail(reads) });
        const wanted = {
          version,
          abandon,
          ...(without.length > 0 && { without }),
          ...(reads.length > 0 && { reads: reads.map(signedRead).sort() }),
          ...overrides,
        };
        const scheduled = await versionWithKeyApproval(
          services,
          permission,
          { method: 'Admin.DestroyKeyVersion', key, wanted },
          note,
          ({ recheck }) => destructions.begin({ ...asked, without, despiteReads, reads }, recheck),
        );
        return { scheduled, gaps, readWarning };
      },
      { key: truncateForAudit(key) },
    );
    return {
      version: await describeVersion(value.scheduled, services),
      log: position(leafIndex),
      unseen: reasonsOf(value.gaps),
      readWarning: value.readWarning,
    };
  });
}

function describeReads({ last, stopping, gaps }: RecentReads) {
  const readGaps = [...new Set(gaps.map(({ reason }) => reason))];
  if (last === undefined) return { readGaps };
  const { at, workload, operation, origin } = last;
  return { readGaps, lastRead: { at, workload, operation, origin, stopsDestruction: stopping.length > 0 } };
}

function signedRead({ workload, at, leaf, origin }: Read): string {
  return `${workload} at ${at} (${leaf}@${origin})`;
}

function readsDetail(reads: readonly Read[]): { readonly reads?: string } {
  if (reads.length === 0) return {};
  return { reads: truncateForAudit(reads.map(({ leaf, origin }) => `${leaf}@${origin}`).join(' ')) };
}

function withoutDetail(ids: readonly string[]): { readonly without?: string } {
  return ids.length === 0 ? {} : { without: truncateForAudit([...new Set(ids)].sort().join(' ')) };
}

async function exposureOf(
  { name, version, purpose, spec, compromisedAt }: KeyVersion,
  { catalog, reader, sharedUses }: DestructionServices,
  signal: AbortSignal,
): Promise<{ readonly exposedDataKeys: number; readonly unseen: string }> {
  if (purpose !== 'encrypt' || !compromisedAt) return { exposedDataKeys: 0, unseen: '' };
  const subject = { name, version, isRsa: spec.type === 'rsa' };
  const here = await exposedDataKeysOf(reader, subject, signal);
  const elsewhere = await sharedUses.exposedAtPeers(subject, signal);
  // Nothing can have been rewrapped before the next version existed.
  const next = catalog.versions(name).find((one) => one.version > version);
  const gaps = next === undefined ? [] : await reader.history.gaps({ since: earliestUse(next) });
  const isPruned = gaps.some(({ cause }) => cause === 'pruned');
  const unseen = isPruned
    ? 'data keys that were only rewrapped are not counted once their entries are pruned'
    : '';
  return { exposedDataKeys: here + elsewhere, unseen };
}
