/** Assesses a workload whose only sign of misuse is a credential that its `networks` denied. */

import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import { wrongNetworkOf } from '../../audit/entry/wrong-network.ts';
import type { NamedLog } from '../../audit/query/multi-log.ts';
import { allEntries, countAll } from '../../audit/query/queries.ts';
import { NETWORK_DENIAL } from '../../incident/anomaly/signals.ts';
import { mergeFacts } from '../../incident/impact/assessment.ts';
import { assessImpact } from '../../incident/impact/impact.ts';
import { USED } from '../../incident/impact/log-snapshot.ts';
import { type Containment, containmentOf } from './containment.ts';

interface DeniedCopy {
  readonly workload: string;
  /** The entries that the `wrong-network` findings cite. */
  readonly leaves: readonly number[];
  readonly since: string;
}

interface Denial {
  readonly credential: string;
  readonly address: string;
}

/** Inside the networks, a copy's requests look like the original's, so the verdict is never "contained". */
const FROZEN: Containment = {
  verdict: 'unknown',
  containment:
    'Each credential that was denied in a wrong network is frozen. The log does not show whether a copy used keys from another address.',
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
  const cited = await citedDenials(logs, copy);
  if (!leaves.every((leaf) => cited.some((one) => one.leaf === leaf))) return undefined;
  const denials = [...cited, ...(await markedDenials(logs, copy))];
  const addresses = new Set(denials.map(({ address }) => address));
  for (const { log } of logs) {
    const { groups } = await countAll(log, { ...USED, workload, since }, ['peer']);
    if (groups.some(({ values: [address = ''] }) => addresses.has(address))) return undefined;
  }
  const names = new Set(denials.map(({ credential }) => credential));
  const suspects = [...names].map((name) => ({ kind: 'credential' as const, name }));
  const assessed = mergeFacts(await assessImpact(logs, { suspects, since, limit: 1 }, now), 1);
  const ofCredentials = containmentOf({ ...assessed, keys: [], logins: [] });
  return ofCredentials.verdict === 'not-contained' ? ofCredentials : FROZEN;
}

async function citedDenials(logs: readonly NamedLog[], { workload, leaves, since }: DeniedCopy) {
  const denials: (Denial & { readonly leaf: number })[] = [];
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

/** A finding cites only its first denial. Later ones may have another credential, or another address of its network. */
async function markedDenials(logs: readonly NamedLog[], { workload, since }: DeniedCopy): Promise<Denial[]> {
  const filter = { kind: ['key-use', 'attestation'], decision: 'deny', workload, since };
  const denials: Denial[] = [];
  for (const { log } of logs) {
    for await (const { entry } of allEntries(log, filter)) {
      const credential = entry.credentialKey ?? entry.credential;
      if (wrongNetworkOf(entry) === undefined || credential === undefined) continue;
      denials.push({ credential, address: hostOfPeer(entry.peer ?? '') });
    }
  }
  return denials;
}
