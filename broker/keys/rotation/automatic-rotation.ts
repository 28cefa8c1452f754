/** Starts automatic key rotations when the policy's age or use limit is reached, within its rotation windows. */

import { formatDuration } from '../../../policy/names/duration.ts';
import { haveWindowsEnded } from '../../../policy/rule/rotation-windows.ts';
import type { RotationSchedule__Output as RotationSchedule } from '../../proto/gen/lastmile/v1/RotationSchedule.ts';
import { isSupersedable, type RotationRow } from '../../state/tables/rotation-rows.ts';
import type { Rotations, RotationsOptions } from './key-rotation.ts';
import { AUTOMATIC } from './plan-rotation.ts';
import type { RotationStepOptions } from './rotation-steps.ts';
import { outputOfVersion } from './version-output.ts';

/**
 * Holds off automatic rotation after a restore. A due key has probably rotated since the backup, possibly onto a
 * token that is not connected yet, where the search for unknown versions cannot see it.
 */
const AFTER_RESTORE_MS = 7 * 86_400_000;

/** A version dated further ahead than this has an unknown age, and is rotated. `status` reports smaller errors. */
const MAX_AHEAD_MS = 86_400_000;

/** A `keep` period must finish. If each new rotation superseded it, no version would ever be deactivated. */
export function isInTheWay(rotation: RotationRow): boolean {
  return !isSupersedable(rotation) || rotation.keepMs !== undefined;
}

/** Returns the time before which a restore keeps a version from rotating, or 0. */
function heldUntil(createdAt: number, restoredAt: number | undefined): number {
  return restoredAt !== undefined && createdAt < restoredAt ? restoredAt + AFTER_RESTORE_MS : 0;
}

/** Describes when `startDueRotations` will rotate a key. */
export function rotationSchedule(
  key: string,
  current: RotationRow | undefined,
  {
    catalog,
    clock,
    terms,
    restoredAt,
  }: Pick<RotationStepOptions, 'catalog' | 'clock' | 'terms' | 'restoredAt'>,
): RotationSchedule {
  const entry = terms(key);
  const { everyMs, afterUses = 0, windows } = entry?.rotation ?? {};
  const inUse = catalog.find(key, 0);
  const schedule = {
    policyEntry: entry?.id ?? '',
    every: everyMs === undefined ? '' : formatDuration(everyMs),
    afterUses,
    windows: windows?.text ?? '',
    dueAt: '',
    awaitsRotation: current !== undefined && isInTheWay(current),
    windowsEnded: haveWindowsEnded(entry?.rotation, inUse?.createdAt, clock.now()),
  };
  if (everyMs === undefined || inUse === undefined || schedule.windowsEnded) return schedule;
  const createdAt = Date.parse(inUse.createdAt);
  const dueAt = new Date(Math.max(createdAt + everyMs, heldUntil(createdAt, restoredAt)));
  // `toJSON` returns null for a period that ends beyond the range of dates.
  return { ...schedule, dueAt: dueAt.toJSON() ?? '' };
}

/** Starts the due rotations while `shouldContinue` returns true. Never rejects: the next check retries failures. */
export async function startDueRotations(
  rotations: Pick<Rotations, 'of' | 'begin'>,
  options: RotationsOptions,
  shouldContinue: () => boolean,
): Promise<void> {
  const { catalog, log } = options;
  for (const key of catalog.names()) {
    if (!shouldContinue()) return;
    const before = rotations.of(key);
    if (before !== undefined && isInTheWay(before)) continue;
    try {
      const reason = await rotationReason(key, options);
      if (reason === undefined) continue;
      const due = catalog.find(key, 0)?.version;
      if (await options.unknownVersions?.holdsSchedule(key)) continue;
      // An operator may have rotated the key while the tokens were searched.
      if (catalog.find(key, 0)?.version !== due) continue;
      if (shouldContinue()) await rotations.begin({ key, by: AUTOMATIC, reason });
    } catch (error) {
      log('error', 'cannot start an automatic key rotation', { key, error: String(error) });
    }
  }
}

/** Returns the reason to audit, or undefined if the key is not due. @throws AuditError if uses cannot be counted */
async function rotationReason(
  key: string,
  {
    catalog,
    clock,
    terms,
    reader,
    sharedUses,
    restoredAt,
  }: Pick<RotationStepOptions, 'catalog' | 'clock' | 'terms' | 'reader' | 'sharedUses' | 'restoredAt'>,
): Promise<string | undefined> {
  const { everyMs, afterUses, windows } = terms(key)?.rotation ?? {};
  const inUse = catalog.find(key, 0);
  const [now, uncertaintyMs] = [clock.now(), clock.uncertaintyMs()];
  if (inUse === undefined || windows?.isOpen(now, uncertaintyMs) === false) return undefined;
  if (now < heldUntil(Date.parse(inUse.createdAt), restoredAt)) return undefined;
  if (everyMs !== undefined && Number.isFinite(uncertaintyMs) && now >= Date.parse(inUse.createdAt) + everyMs)
    return `older than ${formatDuration(everyMs)}`;
  // The system clock dates the successor, which must not be in the future too.
  const aheadMs = Date.parse(inUse.createdAt) - Math.max(now, Date.now());
  if (everyMs !== undefined && aheadMs > uncertaintyMs + MAX_AHEAD_MS)
    return `created at ${inUse.createdAt}, which is in the future`;
  if (afterUses === undefined) return undefined;
  const elsewhere = await sharedUses.usesAtPeers([inUse], 'live');
  const { count } = outputOfVersion(inUse, [...(await reader.versionUses(key)), ...elsewhere]);
  return count >= afterUses ? `used ${count} times, and the policy says ${afterUses}` : undefined;
}
