/**
 * Finds the credentials and addresses behind one finding. The entries that it cites are only a sample: they omit later
 * repeats, and those of a burst include the owner's requests.
 */

import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { valuesOf } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { countAll, firstEntries, type LogQueries } from '../../audit/query/queries.ts';
import { HOUR_MS } from '../../incident/anomaly/baseline.ts';
import { networkOf } from '../../incident/anomaly/network.ts';
import { isVolume } from '../../incident/anomaly/severity.ts';
import { COPIED_CREDENTIAL, WRONG_NETWORK } from '../../incident/anomaly/signals.ts';
import { DECRYPTING } from '../../incident/impact/log-snapshot.ts';
import type { LoggedFinding } from './logged-findings.ts';
import { shifted } from './theft-window.ts';

/** The requests of one credential from one address. */
export interface Caller {
  readonly credential: string;
  /** The digest of its public key, or `''` if the log has none. */
  readonly key: string;
  readonly address: string;
  readonly count: number;
  readonly firstAt: string;
}

/** The shortest time in which the detector counts a burst. */
const BURST_MS = 5 * 60_000;

export async function callersIn(log: LogQueries, filter: Filter): Promise<Caller[]> {
  const { groups } = await countAll(log, filter, ['credential', 'credentialKey', 'peer']);
  return groups.map(({ values: [credential = '', key = '', address = ''], count, firstAt }) => ({
    credential,
    key,
    address,
    count,
    firstAt,
  }));
}

/**
 * Returns none unless every request behind the finding has a credential.
 * @param seen the workload's callers, from well before the finding on
 */
export async function callersBehind(
  log: LogQueries,
  finding: LoggedFinding,
  seen: readonly Caller[],
): Promise<Caller[]> {
  const callers = isVolume(finding.signal)
    ? await burstCallers(log, finding, seen)
    : await citedCallers(log, finding, seen);
  return callers.some(({ credential }) => credential === '') ? [] : callers;
}

async function citedCallers(
  log: LogQueries,
  finding: LoggedFinding,
  seen: readonly Caller[],
): Promise<Caller[]> {
  // A repeat after the acknowledgement raises a finding of its own.
  const { signal, workload, key, firstAt, leaves, source, acknowledgedAt: until } = finding;
  const pages = leaves.map((leaf) => firstEntries(source.log, {}, { from: leaf, before: leaf + 1 }));
  const entries = (await Promise.all(pages)).flatMap((page) => page.entries.map(({ entry }) => entry));
  if (entries.length === 0 || entries.length < leaves.length) return [];
  // A summary of repeated denials may have no credential, and the first denial has an entry of its own.
  const cited = entries.filter(({ kind }) => kind !== 'refusals').map((one) => callerOf(one, finding));
  const like = async (filter: Filter): Promise<Caller[]> => [
    ...cited,
    ...(await callersIn(log, { workload, kind: 'key-use', since: firstAt, until, ...filter })),
  ];
  const networks = cited.map(({ address }) => networkOf(address));
  const isInNetwork = ({ address }: Caller): boolean => networks.includes(networkOf(address));
  switch (signal) {
    case 'canary':
      return await like({ key: key || [] });
    case 'first-use':
      // The finding about a new workload covers all of its requests.
      return seen.some((one) => one.firstAt < firstAt) ? await like({ key: key || [] }) : [...seen];
    case 'new-issuer':
    case 'new-measurement':
      return await like({ issuer: entries.flatMap((entry) => valuesOf(entry, 'issuer')) });
    case 'new-network':
      return [
        ...cited,
        ...seen.filter(isInNetwork).filter((one) => until === undefined || one.firstAt < until),
      ];
    case WRONG_NETWORK:
      return (await like({ decision: 'deny' })).filter(isInNetwork);
    default:
      return cited;
  }
}

function callerOf(entry: Entry, { signal, workload, firstAt }: LoggedFinding): Caller {
  // The broker describes a caller in an entry of its own, if the request itself may have none.
  const fields: Record<string, unknown> = entry.kind === 'log' ? { ...entry.detail } : { ...entry };
  const text = (name: string): string => String(fields[name] ?? '');
  const once = { count: 1, firstAt };
  if (text('workload') !== workload && entry.subject !== workload) {
    return { credential: '', key: '', address: '', ...once };
  }
  // Either holder of a copied line may have made the request, so its address is not the thief's.
  if (signal === COPIED_CREDENTIAL) {
    return { credential: text('firstKey'), key: text('firstKey'), address: '', ...once };
  }
  const address = hostOfPeer(text('peer'));
  return { credential: text('credential'), key: text('credentialKey'), address, ...once };
}

/** The requests that a finding about volume counts, around its burst. */
interface Burst {
  readonly start: string;
  /** Each caller's count in as long a time before the burst. */
  readonly usual: ReadonlyMap<string, number>;
  readonly burst: readonly Caller[];
  /** An open finding absorbs the bursts of other callers. */
  readonly whileOpen: readonly Caller[];
}

async function burstOf(log: LogQueries, finding: LoggedFinding): Promise<Burst> {
  const { firstAt, raisedAt, acknowledgedAt } = finding;
  const during = (since: string, until: string): Promise<Caller[]> =>
    callersIn(log, { ...countedBy(finding), since, until });
  const start = shifted(firstAt, -BURST_MS);
  const [before, burst, whileOpen] = await Promise.all([
    during(shifted(start, -BURST_MS), start),
    during(start, earliest(shifted(firstAt, BURST_MS), shifted(raisedAt, 1))),
    during(start, earliest(shifted(firstAt, HOUR_MS), acknowledgedAt)),
  ]);
  return { start, usual: new Map(before.map((one) => [idOf(one), one.count])), burst, whileOpen };
}

/** Returns the callers that outdid a burst while its finding was open. Each may be the owner under load, or the thief. */
export async function absorbedCallers(log: LogQueries, finding: LoggedFinding): Promise<Caller[]> {
  if (!isVolume(finding.signal)) return [];
  const { usual, burst, whileOpen } = await burstOf(log, finding);
  const usualHour = (one: Caller): number => (usual.get(idOf(one)) ?? 0) * (HOUR_MS / BURST_MS);
  return whileOpen.filter((one) => one.count > Math.max(totalOf(burst), 2 * usualHour(one)));
}

/** Suspects each caller that is new, or that surged in the burst. They must have made most of it, or none is named. */
async function burstCallers(
  log: LogQueries,
  finding: LoggedFinding,
  seen: readonly Caller[],
): Promise<Caller[]> {
  const { start, usual, burst, whileOpen } = await burstOf(log, finding);
  const known = new Set(seen.filter((one) => one.firstAt < start).map(idOf));
  const total = totalOf(burst);
  const isNew = (one: Caller): boolean => !known.has(idOf(one));
  const hasSurged = (one: Caller): boolean =>
    one.count > total / 2 || (one.count > total / 4 && one.count > 2 * (usual.get(idOf(one)) ?? 0));
  const suspects = burst.filter((one) => isNew(one) || hasSurged(one));
  return totalOf(suspects) > total / 2 ? [...suspects, ...whileOpen.filter(isNew)] : [];
}

function countedBy({ signal, workload }: LoggedFinding): Filter {
  const requests = { workload, kind: 'key-use' };
  if (signal === 'denial-burst') return { ...requests, decision: 'deny' };
  if (signal !== 'decryption-spike') return { ...requests, decision: 'allow' };
  return { ...requests, decision: 'allow', operation: [...DECRYPTING, 're-encrypt'] };
}

function idOf({ credential, key, address }: Caller): string {
  return `${key || credential} ${address}`;
}

function totalOf(callers: readonly Caller[]): number {
  return callers.reduce((sum, { count }) => sum + count, 0);
}

export function earliest(time: string, ...others: readonly (string | undefined)[]): string {
  return [time, ...others].sort()[0] ?? time;
}
