/** Shuts down a broker that its cluster has excluded. */

import type { Exclusion } from '../state/cluster/cluster.ts';
import { type ProcessContext, type Serving, stopServing } from './serving.ts';

/**
 * Audits the reason and closes the log. A removed broker then exits with code 0, so that the service manager leaves it
 * stopped. @throws Error if the broker must be restarted to rejoin
 */
export async function stopExcluded(
  serving: Serving,
  { refusal: { message }, rejoins }: Exclusion,
  context: ProcessContext,
): Promise<void> {
  const { link, log } = context;
  log('error', 'this broker stops, because its cluster has excluded it', { why: message });
  link.post({ type: 'stop' });
  await serving.core.audit
    .append({
      kind: 'method',
      subject: 'lastmile',
      operation: 'broker.excluded',
      decision: 'allow',
      performed: 'yes',
      detail: { why: message, rejoins },
    })
    .catch((error: unknown) => log('error', 'cannot audit the exclusion', { error: String(error) }));
  await stopServing(serving, context);
  if (rejoins) throw new Error(message);
}
