/** Which keys the policy wants replaced by now: by age or by number of uses, inside its windows. */

import { formatDuration } from '../../../policy/names/duration.ts';
import type { DeedOptions } from './deeds.ts';
import { madeWith } from './made-with.ts';

/**
 * A key that is due after a restore has probably rotated since the backup. Its ciphertexts open under that version's number alone,
 * which another rotation would take before an operator has bound it.
 */
const AFTER_RESTORE_MS = 7 * 86_400_000;

/** The reason for the log; undefined: not now. @throws AuditError when its uses cannot be counted */
export async function whyDue(
  key: string,
  {
    catalog,
    clock,
    terms,
    reader,
    restoredAt,
  }: Pick<DeedOptions, 'catalog' | 'clock' | 'terms' | 'reader' | 'restoredAt'>,
): Promise<string | undefined> {
  const { everyMs, afterUses, windows } = terms(key)?.rotation ?? {};
  const inUse = catalog.find(key, 0);
  const [now, doubtMs] = [clock.now(), clock.doubtMs()];
  if (inUse === undefined || windows?.isOpen(now, doubtMs) === false) return undefined;
  if (
    restoredAt !== undefined &&
    Date.parse(inUse.createdAt) < restoredAt &&
    now < restoredAt + AFTER_RESTORE_MS
  )
    return undefined;
  if (everyMs !== undefined && Number.isFinite(doubtMs) && now >= Date.parse(inUse.createdAt) + everyMs)
    return `older than ${formatDuration(everyMs)}`;
  if (afterUses === undefined) return undefined;
  const { count } = madeWith(inUse, await reader.versionUses(key));
  return count >= afterUses ? `used ${count} times, and the policy says ${afterUses}` : undefined;
}
