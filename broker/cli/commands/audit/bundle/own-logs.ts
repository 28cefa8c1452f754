/** Opens a workload's trail at each broker of its client profile, because a broker logs only the requests that it serves. */

import { type Gap, unreadGaps } from '../../../../audit/history/verdict.ts';
import type { TrailQuestion } from '../../../../client/trail.ts';
import { LastmileError } from '../../../../client/transport/errors.ts';
import { type ConnectionFlags, withWorkloadClient, workloadTargets } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import type { FetchTrailPage } from './fetch.ts';

/**
 * Runs `use` with one pager for each log, and a gap for each broker that gave no first page.
 * @throws the first broker's error if none did
 */
export function withOwnLogs<T>(
  context: CliContext,
  flags: ConnectionFlags,
  period: TrailQuestion,
  use: (logs: readonly FetchTrailPage[], unread: readonly Gap[]) => Promise<T>,
): Promise<T> {
  // Two targets can be addresses of one broker.
  const byOrigin = new Map<string, FetchTrailPage>();
  const failures = new Map<string, LastmileError>();

  function finish(): Promise<T> {
    const [firstFailure] = failures.values();
    if (byOrigin.size === 0) throw firstFailure;
    const messages = [...failures].map(([target, { message }]) => `${target} was not read: ${message}`);
    return use([...byOrigin.values()], unreadGaps(messages));
  }

  async function open([target, ...rest]: readonly string[]): Promise<T> {
    if (target === undefined) return await finish();
    let isOpen = false;
    try {
      return await withWorkloadClient(
        context,
        flags,
        async (client) => {
          const first = await client.getTrail(period);
          isOpen = true;
          byOrigin.set(first.origin, async (query) =>
            query.pageToken === undefined ? first : await client.getTrail(query),
          );
          return await open(rest);
        },
        () => ({ target }),
      );
    } catch (error) {
      if (isOpen || !(error instanceof LastmileError)) throw error;
      failures.set(target, error);
      return await open(rest);
    }
  }

  return open(workloadTargets(context, flags));
}
