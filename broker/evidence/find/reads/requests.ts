/** Finds the requests to decrypt the ciphertexts of some lineages, and groups them by caller. */

import type { Entry } from '../../../audit/entry/entry-format.ts';
import { valuesOf } from '../../../audit/query/dimensions.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { originOf } from '../../../audit/query/multi-log.ts';
import type { LogQueries } from '../../../audit/query/queries.ts';
import { entriesAt } from '../../query/approvers.ts';
import { ownLog } from '../../query/attribution.ts';
import { DECRYPTIONS, inputOf, keyUses, keyUsesOf, SUCCEEDED } from './key-uses.ts';
import type { Lineage, Lineages } from './lineage.ts';

/** Requests with the same caller, credential, address, approval and outcome. */
interface RequestGroup {
  first: Entry;
  lastAt: string;
  count: number;
}

/** Holds one entry for each group, because a value may have been read millions of times. */
class RequestGroups {
  readonly #groups = new Map<string, RequestGroup>();

  add(entry: Entry): void {
    const { subject, credential, reason, time } = entry;
    const others = (['onBehalfOf', 'peer', 'approval'] as const).map((field) => valuesOf(entry, field));
    const id = JSON.stringify([subject, credential, reason, others]);
    const group = this.#groups.getOrInsert(id, { first: entry, lastAt: time, count: 0 });
    group.count++;
    if (time < group.first.time) group.first = entry;
    if (time > group.lastAt) group.lastAt = time;
  }

  /** Oldest first. */
  list(): RequestGroup[] {
    return [...this.#groups.values()].sort((a, b) => a.first.time.localeCompare(b.first.time));
  }
}

export interface Requests {
  readonly reads: RequestGroups;
  /** These returned no plaintext. */
  readonly refusals: RequestGroups;
  /** A caller that matches the filter read it before the filter's `since`. */
  wasReadEarlier: boolean;
}

const FAILED_REWRAPS: Filter = { operation: 're-encrypt', not: { reason: '' } };

/** Lineages without a request are absent from the result. */
export async function requestsFor(
  log: LogQueries,
  lineages: Lineages,
  { since, ...callers }: Filter,
): Promise<Map<Lineage, Requests>> {
  const found = new Map<Lineage, Requests>();
  const start = since === undefined ? Number.NEGATIVE_INFINITY : Date.parse(since);
  const add = (entry: Entry, digest: string): void => {
    const lineage = lineages.get(digest);
    if (lineage === undefined) return;
    const requests = found.getOrInsertComputed(lineage, noRequests);
    const isRead = entry.decision === 'allow' && !entry.reason;
    if (Date.parse(entry.time) < start) requests.wasReadEarlier ||= isRead;
    else if (isRead) requests.reads.add(entry);
    else requests.refusals.add(entry);
  };
  const anyOf = [{ operation: DECRYPTIONS }, FAILED_REWRAPS];
  for await (const entry of keyUsesOf(log, lineages.keys(), (input) => ({
    allOf: [callers],
    anyOf,
    input,
  }))) {
    add(entry, inputOf(entry));
  }
  for (const [retry, digest] of await cachedRetries(log, callers)) add(retry, digest);
  return found;
}

function noRequests(): Requests {
  return { reads: new RequestGroups(), refusals: new RequestGroups(), wasReadEarlier: false };
}

/** A retry gets the plaintext again, perhaps with another credential. Only its first try names the ciphertext. */
async function cachedRetries(log: LogQueries, callers: Filter): Promise<Map<Entry, string>> {
  const filter = { allOf: [callers], operation: DECRYPTIONS, ...SUCCEEDED, performed: 'no' };
  const retries = await Array.fromAsync(keyUses(log, filter));
  const digests = new Map<Entry, string>();
  for (const [own, ofLog] of Map.groupBy(retries, (retry) => ownLog(log, retry))) {
    const leaves = ofLog.flatMap(({ repeats }) => repeats ?? []);
    const firstTries = await entriesAt(own, { kind: 'key-use', operation: DECRYPTIONS }, leaves);
    for (const retry of ofLog) {
      const first = firstTries.get(Number(retry.repeats));
      if (first !== undefined && first.request === retry.request) digests.set(retry, inputOf(first));
    }
  }
  return digests;
}

/** The policy is checked before the ciphertext is read, so a denial names only the key. */
export async function denialsOf(
  log: LogQueries,
  keys: readonly string[],
  within: Filter,
): Promise<RequestGroup[]> {
  const groups = new RequestGroups();
  if (keys.length === 0) return [];
  const filter = { allOf: [within], operation: DECRYPTIONS, key: keys, decision: 'deny', input: '' };
  for await (const entry of keyUses(log, filter)) groups.add(entry);
  return groups.list();
}

/** A group, as the answer shows it. `leaf` and `origin` cite its first entry. */
export interface Requester {
  readonly workload: string;
  readonly onBehalfOf: string | undefined;
  readonly credential: string | undefined;
  readonly peer: string | undefined;
  /** Why it got no plaintext. */
  readonly reason: string | undefined;
  readonly count: number;
  readonly firstAt: string;
  readonly lastAt: string;
  readonly leaf: number;
  readonly origin: string | undefined;
}

export function requesterOf({ first, lastAt, count }: RequestGroup): Requester {
  return {
    workload: first.subject,
    onBehalfOf: valuesOf(first, 'onBehalfOf')[0],
    credential: first.credential,
    peer: valuesOf(first, 'peer')[0],
    reason: first.reason,
    count,
    firstAt: first.time,
    lastAt,
    leaf: first.leaf,
    origin: originOf(first),
  };
}
