/** Turns rows of the audit index into the detector's observations. It parses only denials and acknowledgements. */

import { type Entry, parseEntry } from '../../audit/entry/entry-format.ts';
import { wrongNetworkOf } from '../../audit/entry/wrong-network.ts';
import {
  FAILURE_REASONS,
  NOT_KEY_USE,
  requestsIn,
  UNAUTHENTICATED,
  UNSERVED_REASONS,
} from '../../audit/query/denials.ts';
import { BLOCK_ROWS, type Column, valuesAt } from '../../audit/query/index/block.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import type { Observation } from '../anomaly/signals.ts';
import { ACKNOWLEDGE } from './records.ts';

export interface FeedTarget {
  observe(seen: Observation): void;
  acknowledge(entry: Entry): void;
}

/** A workload meets this when an operator freezes, suspends or retires a key that it may use. */
const KEY_WITHDRAWN = 'KEY_UNUSABLE';
const MAX_DENIED_WORKLOADS = 50_000;
/** Longer than the hour for which a subject over its quota has all its denials in one count. */
const MIXED_COUNT_MS = 2 * 3_600_000;

export class IndexFeed {
  /** The leaf index of the next entry to read. */
  next = 0;
  readonly #reader: Pick<LogReader, 'indexBlock' | 'getEntry'>;
  /** The time of each denied workload's latest unauthenticated denial, or 0 if it had none. */
  readonly #unauthenticatedAt = new Map<string, number>();

  constructor(reader: Pick<LogReader, 'indexBlock' | 'getEntry'>) {
    this.#reader = reader;
  }

  /**
   * Reads up to `before` or the end of the index block. No row is delivered twice, even after an error.
   * @param measurements the claim dimensions that hold hardware measurements
   * @param statementSources issuers that identify no workload, and so are never a new issuer
   */
  async read(
    before: number,
    measurements: readonly string[],
    target: FeedTarget,
    statementSources: readonly string[] = [],
  ): Promise<void> {
    const block = await this.#reader.indexBlock(Math.floor(this.next / BLOCK_ROWS));
    const end = Math.min(before, block.firstLeaf + BLOCK_ROWS);
    const [kinds, workloads, keys, operations, decisions, reasons, peers, issuers] = [
      block.column('kind'),
      block.column('workload'),
      block.column('key'),
      block.column('operation'),
      block.column('decision'),
      block.column('reason'),
      block.column('peer'),
      block.column('issuer'),
    ];
    const claims = measurements
      .map((name) => ({ label: name.slice('claim:'.length), column: block.column(name) }))
      .filter(({ column }) => column.values.length > 1);
    const rules = block.column('rule');
    const times = block.times();
    const issuerByCode = ['x509-svid'];
    while (this.next < end) {
      const leaf = this.next++;
      const row = leaf - block.firstLeaf;
      const kind = at(kinds, row);
      const operation = at(operations, row);
      if (kind === 'method' && operation === ACKNOWLEDGE) target.acknowledge(await this.#entry(leaf));
      const workload = at(workloads, row);
      const isSummary = kind === 'refusals';
      if (!workload.startsWith('spiffe://')) continue;
      const isDenied = at(decisions, row) === 'deny';
      const reason = at(reasons, row);
      if (isDenied && !this.#isOwnDenial(workload, operation, reason, times[row]!)) continue;
      if (kind !== 'key-use' && !isSummary) continue;
      const code = issuers.codes[row]!;
      issuerByCode[code] ??= valuesAt(issuers, row)
        .filter((name) => !statementSources.includes(name))
        .sort()
        .join(' + ');
      let measurement = '';
      for (const { label, column } of claims)
        if (column.codes[row] !== 0) measurement += `${measurement && ' '}${label}=${at(column, row)}`;
      const seen: Observation = {
        leaf,
        time: times[row]!,
        workload,
        key: at(keys, row),
        operation,
        isDenied,
        count: 1,
        isWaiting: reason === 'APPROVAL_REQUIRED',
        issuer: isSummary ? '' : issuerByCode[code],
        peer: at(peers, row),
        measurement,
        rule: at(rules, row),
        isUnverified: false,
        isReported: false,
        isRoutine: isDenied ? reason === KEY_WITHDRAWN : operation === 're-encrypt',
      };
      if (isDenied) addDenial(seen, await this.#entry(leaf));
      target.observe(seen);
    }
  }

  /** A count of mixed denials has no reason, so it is ignored while it may include an unauthenticated caller's. */
  #isOwnDenial(workload: string, operation: string, reason: string, time: number): boolean {
    const latest = this.#unauthenticatedAt.get(workload);
    if (operation === '*') return latest !== undefined && time - latest > MIXED_COUNT_MS;
    const isUnauthenticated = UNAUTHENTICATED.test(reason);
    if ((!isUnauthenticated && NOT_KEY_USE.test(operation)) || FAILURE_REASONS.includes(reason)) return false;
    if (this.#unauthenticatedAt.size >= MAX_DENIED_WORKLOADS) this.#unauthenticatedAt.clear();
    this.#unauthenticatedAt.set(workload, isUnauthenticated ? time : (latest ?? 0));
    return !isUnauthenticated;
  }

  async #entry(leaf: number): Promise<Entry> {
    const bytes = await this.#reader.getEntry(leaf);
    if (bytes === undefined) throw new Error(`entry ${leaf} is missing`);
    return parseEntry(bytes);
  }
}

/** Adds what only the entry of a denial says. */
function addDenial(seen: Observation, entry: Entry): void {
  const wrongNetwork = wrongNetworkOf(entry);
  seen.count = observedIn(entry);
  // The broker rejects a malformed request before it revalidates the caller, and a mixed count has no reasons.
  const isUnchecked = entry.reason === 'REQUEST_INVALID' || entry.operation === '*';
  seen.isUnverified = isUnchecked || wrongNetwork !== undefined;
  seen.isReported = wrongNetwork === 'sole-cause';
}

/** A mixed count may include waits and failures, which are not denials. */
function observedIn(denial: Entry): number {
  const isMixed = denial.operation === '*';
  return requestsIn(denial)
    .filter(({ reason }) => !isMixed || !UNSERVED_REASONS.includes(reason))
    .reduce((sum, { count }) => sum + count, 0);
}

function at({ values, codes }: Column, row: number): string {
  return values[codes[row]!]!;
}
