/** Finds where the audit log starts, for responses that must report whether they are complete. */

import { widestGaps } from '../../audit/query/accepted-gaps.ts';
import { logStartOf } from '../../audit/query/completeness.ts';
import type { AcceptedGap, LogStart } from '../../audit/query/queries.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';

type Reader = Pick<LogReader, 'queries'> & { readonly origin?: string };

/** `audit accept` needs a stopped broker, so a reader's losses and accepted gaps change only with `forgetLosses`. */
const searched = new WeakMap<object, { known?: LogStart }>();
const sharedGaps = new WeakMap<object, () => readonly AcceptedGap[]>();

/** Ignores the caller's scope, because every role must learn that a response is incomplete. */
export async function startOfLog(log: Reader): Promise<LogStart> {
  const whole = log.queries({});
  const cached = searched.get(log) ?? {};
  searched.set(log, cached);
  const start = await logStartOf(whole, await whole.page({}, { before: 0 }), cached.known?.losses);
  cached.known ??= start;
  const acceptedGaps = widestGaps([...(cached.known.acceptedGaps ?? []), ...(sharedGaps.get(log)?.() ?? [])]);
  return { ...start, origin: log.origin ?? '', acceptedGaps };
}

export function forgetLosses(log: Reader): void {
  searched.delete(log);
}

/** Adds a cluster's accepted gaps to `startOfLog`, because they reach this broker's log a moment after its replica. */
export function includeSharedGaps(log: Reader, list: () => readonly AcceptedGap[]): void {
  sharedGaps.set(log, list);
}
