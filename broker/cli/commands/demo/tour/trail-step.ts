/** The tour's step in which the workload verifies its own audit trail, as `lastmile audit mine` does. */

import { checkBundle } from '../../audit/bundle/check.ts';
import { fetchBundle } from '../../audit/bundle/fetch.ts';
import { HOUR_MS } from './cast.ts';
import type { Session } from './session.ts';

export async function trail(session: Session): Promise<string> {
  const operator = await session.person('operator');
  const { verifierKey } = await operator.audit('GetCheckpoint', { fresh: false });
  const workload = await session.workload();
  const from = new Date(Date.now() - HOUR_MS).toISOString();
  const { chunks } = await fetchBundle([(query) => workload.getTrail(query)], { from });
  const proven = new Set<number>();
  const trust = { verifierKeys: [verifierKey] };
  const report = await checkBundle(chunks, trust, ({ leafIndex }) => {
    proven.add(leafIndex);
  });
  if (report.verdict === 'changed') throw new Error(`the trail is invalid: ${report.message}`);
  if (report.verdict === 'incomplete') throw new Error('the trail is incomplete');
  const missing = session.signedAt.filter((leafIndex) => !proven.has(leafIndex));
  if (missing.length > 0) throw new Error(`the trail lacks ${missing.length} of the workload's signatures`);
  return `the workload verifies that its own trail has all its ${session.signedAt.length} signatures`;
}
