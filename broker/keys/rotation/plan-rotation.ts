/** Plans a key rotation: how long to publish the next version before activation, and to wait for workloads. */

import type { KeyPolicy } from '../../../policy/decision.ts';
import { formatDuration } from '../../../policy/names/duration.ts';
import { isLogKeyName, isRenewalCaName } from '../../../policy/names/key-name.ts';
import { defaultMs } from '../../../policy/schema/defaults.ts';
import { lastmile } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import { type KeyChanges, plannedChanges, type RotationRow } from '../../state/tables/rotation-rows.ts';
import type { KeyCatalog } from '../key-catalog.ts';
import { unsuspendedState } from '../key-state.ts';
import { refusePoolKeyRotation } from '../new-key-request.ts';

/** Default limit on waiting for workloads after the overlap. */
export const WAIT_LIMIT_MS = defaultMs('waitLimit');
/** Verifiers typically refresh their keys at least daily. */
export const OVERLAP_OF_SIGNATURES_MS = 24 * 3_600_000;

/** The `by` value of rotations that the policy starts. */
export const AUTOMATIC = 'lastmile';

export interface LostVersion extends Pick<RotationRow, 'key' | 'version' | 'by' | 'reason'> {
  /** True if it was active until now. Losing an inactive version must not put a key back in use. */
  readonly wasActive: boolean;
  /** Set if no token has the active version. Caps the overlap, and skips waiting for workloads or a bulk plan. */
  readonly hurryMs?: number | undefined;
}

export interface RotationRequest
  extends Pick<RotationRow, 'key' | 'by' | 'reason' | 'overruleWorkloads' | 'token'> {
  /** Defaults to the policy's value, or else to a day for signing keys and 0 for others. */
  readonly overlapMs?: number | undefined;
  /** Defaults to the policy's value, or else to the lifetime of the previous version's output. */
  readonly keepMs?: number | undefined;
  readonly changes?: KeyChanges;
  /** Do not wait for workloads to fetch the next version, or to stop signing with the previous one. */
  readonly isUrgent?: boolean | undefined;
  /** Set only by Admin.RotateLogKey, the one request that may rotate the log key. */
  readonly isOfLog?: true;
}

interface PlanOptions {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions' | 'logKey'>;
  readonly terms: (key: string) => KeyPolicy | undefined;
}

/**
 * `before` is the superseded rotation, whose `keepMs` is the fallback. @throws Failure REQUEST_INVALID for an unknown
 * key, or an overlap shorter than verifiers may cache its keys
 */
export function planRotation(
  request: RotationRequest,
  now: number,
  options: PlanOptions,
  before?: RotationRow,
): RotationRow {
  const { key, by, reason, changes = {}, isUrgent = false } = request;
  const { keepMs, waitLimitMs = WAIT_LIMIT_MS } = options.terms(key)?.rotation ?? {};
  // The certificates of the renewal CA's deactivated versions stay valid.
  const defaultKeepMs = isRenewalCaName(key, options.catalog.logKey) ? 0 : undefined;
  return {
    key,
    by,
    reason,
    ...plannedChanges(changes),
    overruleWorkloads: request.overruleWorkloads,
    plan: '',
    version: 0,
    step: 'prepare',
    since: now,
    isPaused: false,
    overlapMs: overlapOf(request, options),
    keepMs: request.keepMs ?? keepMs ?? before?.keepMs ?? defaultKeepMs,
    waitMs: isUrgent ? undefined : waitLimitMs,
  };
}

/** Settings that activate the successor of a compromised or lost version immediately, without waiting for workloads. */
export const URGENT = {
  overlapMs: 0,
  keepMs: undefined,
  waitMs: undefined,
  isPaused: false,
  algorithm: '',
  plan: '',
} as const;

/** Restarts a rotation. One in a bulk plan is queued again, because its token may now be one that the plan avoids. */
export function restarted(row: RotationRow, since: number, hurryMs: LostVersion['hurryMs']): RotationRow {
  const again = { ...row, version: 0, step: 'prepare', since };
  if (hurryMs !== undefined)
    return { ...again, overlapMs: Math.min(row.overlapMs, hurryMs), waitMs: undefined };
  return row.plan === '' ? again : { ...again, step: 'queued' };
}

/** Returns the overlap in milliseconds. Throws Failure REQUEST_INVALID. */
function overlapOf({ key, overlapMs }: RotationRequest, { catalog, terms }: PlanOptions): number {
  const versions = catalog.versions(key);
  const newest = versions.at(-1);
  if (newest === undefined) throw new Failure('REQUEST_INVALID', 'there is no such workload key');
  if (isLogKeyName(key, catalog.logKey)) {
    throw new Failure(
      'REQUEST_INVALID',
      `the log's key is replaced by ${lastmile`audit rotate-key --reason '…'`}`,
    );
  }
  refusePoolKeyRotation(key);
  const { publication, rotation } = terms(key) ?? {};
  const shortest = publication?.maxAgeMs ?? 0;
  if (overlapMs === undefined) {
    // With no version to migrate from, no overlap is needed. A suspended one counts, because it may be resumed.
    if (!versions.some((one) => unsuspendedState(one) === 'active')) return 0;
    const usual = newest.purpose === 'sign' ? Math.max(OVERLAP_OF_SIGNATURES_MS, shortest) : 0;
    return rotation?.overlapMs ?? usual;
  }
  if (overlapMs < shortest && catalog.find(key, 0) !== undefined)
    throw new Failure(
      'REQUEST_INVALID',
      `verifiers may cache the key set for ${formatDuration(shortest)}: the overlap cannot be shorter`,
    );
  return overlapMs;
}
