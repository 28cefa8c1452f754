/** The plan of a rotation: for how long the next version of a key is handed out before it is used, and who is waited for. */

import type { KeyTerms } from '../../../policy/decision.ts';
import { formatDuration } from '../../../policy/names/duration.ts';
import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import { lastmile } from '../../common/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { RotationRow } from '../../state/tables/rotation-rows.ts';
import type { KeyCatalog } from '../key-catalog.ts';

/** After the overlap, where the policy says nothing else. */
const WAIT_LIMIT_MS = 24 * 3_600_000;
/** Verifiers read keys anew once a day or more often, as a rule. */
export const OVERLAP_OF_SIGNATURES_MS = 24 * 3_600_000;

/** `by` of the rotations that the policy wants. */
export const AUTOMATIC = 'lastmile';

/** A version that was given up, by whom, and why. */
export interface LostVersion extends Pick<RotationRow, 'key' | 'version' | 'by' | 'reason'> {
  /** Until then: what was out of use before is not brought into use by this. */
  readonly wasActive: boolean;
  /** No token has the version in use: the overlap is this at most, in milliseconds, and neither a workload nor a plan is waited for. */
  readonly hurryMs?: number | undefined;
}

export interface RotationRequest
  extends Pick<RotationRow, 'key' | 'by' | 'reason' | 'overruleWorkloads' | 'token'> {
  /** Undefined: as the policy says; a day for keys that sign, no time for others. */
  readonly overlapMs?: number | undefined;
  /** Undefined: as the policy says; as long as what the one before has made lives. */
  readonly keepMs?: number | undefined;
  /** Of the next version; undefined or empty: the same. */
  readonly algorithm?: string;
  /** It is for nobody who does not know the next version. */
  readonly isUrgent?: boolean | undefined;
  /** By Admin.RotateLogKey: no other request replaces the log's key. */
  readonly isOfLog?: true;
}

interface PlanOptions {
  readonly catalog: Pick<KeyCatalog, 'find' | 'versions'>;
  readonly terms: (key: string) => KeyTerms | undefined;
}

/**
 * @param before the rotation that this one takes over from, whose `keepMs` is not forgotten
 * @throws Failure REQUEST_INVALID when there is no such key, or verifiers may not have its next version by then
 */
export function planOf(
  request: RotationRequest,
  now: number,
  options: PlanOptions,
  before?: RotationRow,
): RotationRow {
  const { key, by, reason, algorithm = '', isUrgent = false } = request;
  const { keepMs, waitLimitMs = WAIT_LIMIT_MS } = options.terms(key)?.rotation ?? {};
  return {
    key,
    by,
    reason,
    algorithm,
    overruleWorkloads: request.overruleWorkloads,
    plan: '',
    version: 0,
    step: 'prepare',
    since: now,
    isPaused: false,
    overlapMs: overlapOf(request, options),
    keepMs: request.keepMs ?? keepMs ?? before?.keepMs,
    waitMs: isUrgent ? undefined : waitLimitMs,
  };
}

/** What takes the place of a version that was given up is used at once, whoever knows it. */
export const URGENT = {
  overlapMs: 0,
  keepMs: undefined,
  waitMs: undefined,
  isPaused: false,
  algorithm: '',
  plan: '',
} as const;

/** The rotation from its beginning. A bulk plan has to give it another turn: the token may now be one that the plan avoids. */
export function restarted(row: RotationRow, since: number, hurryMs: LostVersion['hurryMs']): RotationRow {
  const again = { ...row, version: 0, step: 'prepare', since };
  if (hurryMs !== undefined)
    return { ...again, overlapMs: Math.min(row.overlapMs, hurryMs), waitMs: undefined };
  return row.plan === '' ? again : { ...again, step: 'queued' };
}

/** Milliseconds. @throws Failure REQUEST_INVALID */
function overlapOf({ key, overlapMs }: RotationRequest, { catalog, terms }: PlanOptions): number {
  const versions = catalog.versions(key);
  const newest = versions.at(-1);
  if (newest === undefined) throw new Failure('REQUEST_INVALID', 'there is no such key of workloads');
  if (isReservedKeyName(key))
    throw new Failure(
      'REQUEST_INVALID',
      `the log's key is replaced by ${lastmile`audit rotate-key --reason '…'`}`,
    );
  const { publication, rotation } = terms(key) ?? {};
  const shortest = publication?.maxAgeMs ?? 0;
  if (overlapMs === undefined) {
    // Nobody has to get used to a version that takes the place of none. One that is suspended may come back.
    if (!versions.some(({ state }) => state === 'active' || state === 'suspended')) return 0;
    const usual = newest.purpose === 'sign' ? Math.max(OVERLAP_OF_SIGNATURES_MS, shortest) : 0;
    return rotation?.overlapMs ?? usual;
  }
  if (overlapMs < shortest && catalog.find(key, 0) !== undefined)
    throw new Failure(
      'REQUEST_INVALID',
      `verifiers are told that they may go on with what they have for ${formatDuration(shortest)}: the overlap cannot be shorter`,
    );
  return overlapMs;
}
