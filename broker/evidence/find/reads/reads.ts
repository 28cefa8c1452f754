/** Decides for each stored value whether the broker opened it, and what the audit log cannot show about that. */

import type { Entry } from '../../../audit/entry/entry-format.ts';
import type { History } from '../../../audit/history/history.ts';
import type { Gap } from '../../../audit/history/verdict.ts';
import { conditionsOf, type Filter } from '../../../audit/query/filter.ts';
import type { LogQueries } from '../../../audit/query/queries.ts';
import type { Approvers } from '../../query/approvers.ts';
import { type Attribution, attributor } from '../../query/attribution.ts';
import { keyUses, SUCCEEDED } from './key-uses.ts';
import { type Lineage, lineagesOf } from './lineage.ts';
import { possibleReplacements } from './replacements.ts';
import { denialsOf, type Requester, requesterOf, requestsFor } from './requests.ts';
import type { StoredRow } from './stored-value.ts';

/** Each is a reason why the search may have missed a read. */
export type Doubt =
  | 'unreadable'
  | 'no-origin'
  | 'imported'
  | 'new-data-key'
  | 'replaced'
  | 'raw-rsa'
  | 'opened-earlier'
  | 'gap';
/** Each is a way to read an envelope without a request for it. */
export type Caveat = 'shared-data-key' | 'cache' | 'sealer';

export interface Reads {
  /** `not-opened` only if there is no doubt. */
  readonly verdict: 'opened' | 'not-opened' | 'inconclusive';
  readonly readers: readonly (Requester & Approvers)[];
  /** The requests that named it, and got no plaintext. */
  readonly refused: readonly Requester[];
  /** Who encrypted it, or generated its data key. */
  readonly sealed: Requester | undefined;
  /** The rewraps and re-encryptions that were followed. */
  readonly rewraps: number;
  /** The other given values that have its data key. */
  readonly sharedWith: number;
  readonly doubts: readonly Doubt[];
  readonly caveats: readonly Caveat[];
  /** Why it is unreadable. */
  readonly problem: string | undefined;
}

export interface RowReads {
  readonly reads: Reads;
  /** The first entry of each reader. */
  readonly entries: Entry[];
  readonly attributions: readonly Attribution[];
}

/** What holds for all values of a search. */
export interface ReadSearch {
  /** True if only the requests that match some filters count. */
  readonly isFiltered: boolean;
  /** Denied requests to decrypt with the values' keys. They name no ciphertext, and the log merges their repeats. */
  readonly denied: readonly Requester[];
  readonly gaps: readonly Gap[];
}

/** What the log says about one lineage, and so about each value that belongs to it. */
interface Evidence
  extends Omit<RowReads, 'reads'>,
    Pick<Reads, 'readers' | 'refused' | 'sealed' | 'rewraps' | 'doubts'> {
  readonly origin: Entry | undefined;
  readonly wasReadEarlier: boolean;
  /** Those of the given values. */
  readonly salts: Set<string>;
}

const RSA = 'RSA-OAEP-256';

/** Returns one answer for each of `rows`. The filter's `operation` is ignored, because the question is about decryptions. */
export async function findReads(
  history: Pick<History, 'ask'>,
  rows: readonly StoredRow[],
  { operation: _operation, ...within }: Filter,
  options: { readonly include?: string },
): Promise<{ readonly answers: RowReads[]; readonly search: ReadSearch }> {
  const { found, gaps } = await history.ask(
    (log) => gather(log, rows, within),
    ({ since }) => ({ about: 'all-entries', since, ...options }),
  );
  const answers = rows.map((row, i) => judge(row, found.evidence[i], gaps));
  const isFiltered = conditionsOf(within).length > 0 || (within.since ?? within.anyOf) !== undefined;
  return { answers, search: { isFiltered, denied: found.denied, gaps } };
}

async function gather(log: LogQueries, rows: readonly StoredRow[], within: Filter) {
  const lineages = await lineagesOf(
    log,
    rows.map(({ stored }) => stored),
  );
  const all = [...new Set(lineages.values())];
  const origins = all.flatMap(({ origin }) => origin ?? []);
  const requests = await requestsFor(log, lineages, within);
  const replacements = await possibleReplacements(log, origins);
  const rawKeys = await keysReadRaw(log, all.flatMap(withUnknownBlocks));
  const firstReads = [...requests.values()].flatMap(({ reads }) => reads.list().map(({ first }) => first));
  const attribute = await attributor(log, firstReads);

  const evidenceOf = (lineage: Lineage): Evidence => {
    const { origin, rewraps } = lineage;
    const { reads, refusals, wasReadEarlier = false } = requests.get(lineage) ?? {};
    const groups = reads?.list() ?? [];
    const entries = groups.map(({ first }) => first);
    return {
      origin,
      entries,
      attributions: entries.map(attribute),
      readers: groups.map((group) => {
        const { approvers, unreadVotes } = attribute(group.first);
        return { ...requesterOf(group), approvers, unreadVotes };
      }),
      refused: refusals?.list().map(requesterOf) ?? [],
      sealed: origin && requesterOf({ first: origin, lastAt: origin.time, count: 1 }),
      rewraps: rewraps.filter(({ output }) => output !== undefined).length,
      doubts: doubtsOf(lineage, replacements, rawKeys),
      wasReadEarlier,
      salts: new Set(),
    };
  };
  const byLineage = new Map<Lineage, Evidence>();
  const evidence = rows.map(({ stored: { digests, salt } }) => {
    const lineage = lineages.get(digests[0] ?? '');
    const known = lineage && byLineage.getOrInsertComputed(lineage, evidenceOf);
    if (salt !== undefined) known?.salts.add(salt);
    return known;
  });
  // Nobody can have read a value before it existed, so an earlier gap does not matter.
  const since = origins.length < all.length ? undefined : origins.map(({ time }) => time).sort()[0];
  const keys = new Set(all.flatMap(entriesOf).flatMap(({ key }) => key ?? []));
  const denials = await denialsOf(log, [...keys], { allOf: [within], since });
  return { evidence, since, denied: denials.map(requesterOf) };
}

function entriesOf({ origin, rewraps }: Lineage): Entry[] {
  return origin === undefined ? rewraps : [origin, ...rewraps];
}

/** A raw request names only the RSA block, which is unknown for a copy that the user did not give, and for a digest. */
function withUnknownBlocks(lineage: Lineage): Entry[] {
  const isKnown = lineage.rewraps.length === 0 && lineage.digests.length > 1;
  return isKnown ? [] : entriesOf(lineage).filter(({ algorithm }) => algorithm === RSA);
}

/** Returns the keys that served a raw decryption or migration since the first of their `entries`. */
async function keysReadRaw(log: LogQueries, entries: readonly Entry[]): Promise<Set<string>> {
  const keys = new Set<string>();
  for (const [key, own] of Map.groupBy(entries, ({ key = '' }) => key)) {
    const [since] = own.map(({ time }) => time).sort();
    const filter = { ...SUCCEEDED, operation: ['decrypt-raw', 're-encrypt'], key, since };
    for await (const entry of keyUses(log, filter)) {
      if (entry.operation === 're-encrypt' && !isRawMigration(entry)) continue;
      keys.add(key);
      break;
    }
  }
  return keys;
}

function isRawMigration({ inputs }: Entry): boolean {
  return inputs?.['rawCiphertext'] === true;
}

function doubtsOf(lineage: Lineage, replacements: ReadonlySet<Entry>, rawKeys: ReadonlySet<string>): Doubt[] {
  const { origin, rewraps } = lineage;
  const doubts: Doubt[] = [];
  if (origin === undefined) {
    doubts.push(rewraps.some(isRawMigration) ? 'imported' : 'no-origin');
  } else if (replacements.has(origin)) {
    doubts.push('new-data-key');
  }
  if (rewraps.some(({ detail }) => detail?.['discarded'] === true)) doubts.push('replaced');
  if (withUnknownBlocks(lineage).some(({ key = '' }) => rawKeys.has(key))) doubts.push('raw-rsa');
  return doubts;
}

const NO_EVIDENCE: Evidence = {
  origin: undefined,
  entries: [],
  attributions: [],
  readers: [],
  refused: [],
  sealed: undefined,
  rewraps: 0,
  doubts: ['unreadable'],
  wasReadEarlier: false,
  salts: new Set(),
};

function judge({ stored, problem }: StoredRow, found: Evidence | undefined, gaps: readonly Gap[]): RowReads {
  const { origin, entries, attributions, wasReadEarlier, salts, ...facts } = found ?? NO_EVIDENCE;
  const isOpened = entries.length > 0;
  const doubts = [...facts.doubts];
  // Only these envelopes have their data keys cached, for a time that the broker does not know.
  if (!isOpened && wasReadEarlier && stored.salt !== undefined) doubts.push('opened-earlier');
  if (gaps.some((gap) => mayHideReads(gap, origin))) doubts.push('gap');

  const sharedWith = Math.max(0, salts.size - 1);
  const caveats: Caveat[] = [];
  if (sharedWith > 0 || origin?.detail?.['shared'] === true) caveats.push('shared-data-key');
  if (stored.isEnvelope === true || origin?.operation === 'generate-data-key') {
    if (isOpened) caveats.push('cache');
    caveats.push('sealer');
  }
  const verdict = verdictOf(isOpened, doubts);
  return { reads: { verdict, ...facts, sharedWith, doubts, caveats, problem }, entries, attributions };
}

function mayHideReads({ interval }: Gap, origin: Entry | undefined): boolean {
  if (interval === undefined || origin === undefined) return true;
  return interval.until >= origin.time;
}

function verdictOf(isOpened: boolean, doubts: readonly Doubt[]): Reads['verdict'] {
  if (isOpened) return 'opened';
  return doubts.length === 0 ? 'not-opened' : 'inconclusive';
}
