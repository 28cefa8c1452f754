/** Assesses a workload whose only sign of misuse is a credential that its `networks` denied. */

import { hostOfPeer } from '../../../../policy/names/peer-address.ts';
import type { NamedLog } from '../../../audit/query/multi-log.ts';
import { allEntries, firstEntries } from '../../../audit/query/queries.ts';
import { NETWORK_DENIAL } from '../../../incident/anomaly/signals.ts';
import { mergeFacts } from '../../../incident/impact/assessment.ts';
import { assessImpact } from '../../../incident/impact/impact.ts';
import { USED } from '../../../incident/impact/log-snapshot.ts';
import { type Containment, containmentOf } from './containment.ts';

interface DeniedCopy {
  readonly workload: string;
  /** The entries that the `wrong-network` findings cite. */
  readonly leaves: readonly number[];
  readonly since: string;
}

/** Inside the networks, a copy's requests look like the original's, so the verdict is never "contained". */
const FROZEN: Containment = {
  verdict: 'unknown',
  containment:
    'The credential that was denied in a wrong network is frozen. The log does not show whether a copy used keys from another address.',
};

/**
 * Judges only whether the denied credentials still work, because the workload's own uses are no impact of such a copy.
 * Returns undefined if a denial cannot be read, or if the workload has used a key from a denied address.
 */
export async function containmentOfDeniedCopy(
  logs: readonly NamedLog[],
  copy: DeniedCopy,
  now: number,
): Promise<Containment | undefined> {
  const { workload, leaves, since } = copy;
  const denials = await denialsOf(logs, copy);
  if (!leaves.every((leaf) => denials.some((one) => one.leaf === leaf))) return undefined;
  const peer = denials.map(({ address }) => address);
  for (const { log } of logs) {
    const { entries } = await firstEntries(log, { ...USED, workload, peer, since }, { limit: 1 });
    if (entries.length > 0) return undefined;
  }
  const names = new Set(denials.map(({ credential }) => credential));
  const suspects = [...names].map((name) => ({ kind: 'credential' as const, name }));
  const assessed = mergeFacts(await assessImpact(logs, { suspects, since, limit: 1 }, now), 1);
  const ofCredentials = containmentOf({ ...assessed, keys: [], logins: [] });
  return ofCredentials.verdict === 'not-contained' ? ofCredentials : FROZEN;
}

async function denialsOf(logs: readonly NamedLog[], { workload, leaves, since }: DeniedCopy) {
  const denials: { leaf: number; credential: string; address: string }[] = [];
  for (const { log } of logs) {
    for await (const { entry } of allEntries(log, { ...NETWORK_DENIAL, since })) {
      const { leaf, detail = {} } = entry;
      if (detail['workload'] !== workload || !leaves.includes(leaf)) continue;
      const credential = String(detail['credentialKey'] ?? detail['credential']);
      denials.push({ leaf, credential, address: hostOfPeer(String(detail['peer'] ?? '')) });
    }
  }
  return denials;
}
