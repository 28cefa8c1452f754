/** Which keys the policy wants replaced by now: by age or by number of uses, inside its windows. */

import { formatDuration } from '../../../policy/names/duration.ts';
import type { DeedOptions } from './deeds.ts';
import { madeWith } from './made-with.ts';

/** The reason for the log; undefined: not now. @throws AuditError when its uses cannot be counted */
export async function whyDue(
  key: string,
  { catalog, clock, terms, reader }: Pick<DeedOptions, 'catalog' | 'clock' | 'terms' | 'reader'>,
): Promise<string | undefined> {
  const { everyMs, afterUses, windows } = terms(key)?.rotation ?? {};
  const inUse = catalog.find(key, 0);
  const [now, doubtMs] = [clock.now(), clock.doubtMs()];
  if (inUse === undefined || windows?.isOpen(now, doubtMs) === false) return undefined;
  if (everyMs !== undefined && Number.isFinite(doubtMs) && now >= Date.parse(inUse.createdAt) + everyMs)
    return `older than ${formatDuration(everyMs)}`;
  if (afterUses === undefined) return undefined;
  const { count } = madeWith(inUse, await reader.versionUses(key));
  return count >= afterUses ? `used ${count} times, and the policy says ${afterUses}` : undefined;
}
