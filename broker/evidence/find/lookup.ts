/** Looks up digests in an audit log and decides whether the broker produced each item. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { valuesOf } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { formerMembersIn } from '../../audit/query/multi-log.ts';
import { allPages, type Coverage, type LogQueries } from '../../audit/query/queries.ts';
import { claimedFile } from '../../proto/file-claim.ts';
import type { SearchItem } from './search-item.ts';

/** In order of precedence: if an item's entries give different verdicts, the earliest in this list wins. */
export const VERDICTS = [
  'made',
  'claimed',
  'signature-only',
  'data-key-only',
  'other-content',
  'attempted',
  'not-found',
  // These answer a search for reads, and `lookUp` never gives them.
  'not-opened',
  'inconclusive',
  'opened',
] as const;
export type Verdict = (typeof VERDICTS)[number];

export interface Finding {
  readonly name: string;
  verdict: Verdict;
  count: number;
  /** By default, the first entry per workload, key, outcome and approval, so that an attacker's single use stands out. */
  readonly entries: Entry[];
}

const SEARCHED = ['input', 'output', 'artifact'] as const;
/** Items per query. Most have up to 16 digests, and a batch must fit in one request. */
const BATCH_SIZE = 2000;
const MAX_BATCH_DIGESTS = 16 * BATCH_SIZE;

/** Returns one finding per item, in the same order. `sought` must not be empty. */
export async function lookUp(
  log: LogQueries,
  sought: readonly SearchItem[],
  within: Filter,
  { keepsAll = false }: { readonly keepsAll?: boolean } = {},
): Promise<Coverage & { readonly findings: readonly Finding[] }> {
  const all = sought.map((item) => {
    const finding: Finding = { name: item.name, verdict: 'not-found', count: 0, entries: [] };
    return { item, finding };
  });
  let coverage: Coverage | undefined;
  for (const batch of batchesOf(all)) {
    const byDigest = new Map<string | undefined, typeof batch>();
    for (const one of batch) {
      for (const digest of SEARCHED.flatMap((name) => digestsIn(one.item, name))) {
        byDigest.getOrInsert(digest, []).push(one);
      }
    }
    const anyOf = SEARCHED.map((name) => ({ [name]: batch.flatMap(({ item }) => digestsIn(item, name)) }));
    for await (const page of allPages(log, { allOf: [within], anyOf }, { oldestFirst: true })) {
      const { entries, logSize, prunedBefore, scoped, start, otherOrigins } = page;
      coverage = {
        logSize,
        prunedBefore,
        scoped,
        ...(start && { start }),
        ...(otherOrigins && { otherOrigins }),
        ...formerMembersIn([page]),
      };
      for (const { entry } of entries) {
        const digests = [entry.input?.sha256, entry.output?.sha256, ...valuesOf(entry, 'artifact')];
        for (const { item, finding } of new Set(digests.flatMap((digest) => byDigest.get(digest) ?? []))) {
          addMatch(finding, verdictOf(item, entry), entry, keepsAll);
        }
      }
    }
  }
  return { ...coverage!, findings: all.map(({ finding }) => finding) };
}

function digestsIn(item: SearchItem, name: (typeof SEARCHED)[number]): readonly string[] {
  if (name !== 'output') return item[name];
  return [item.output, item.embedded ?? [], item.stored?.digests ?? []].flat();
}

function* batchesOf<T extends { readonly item: SearchItem }>(all: readonly T[]): Generator<T[]> {
  let batch: T[] = [];
  let digests = 0;
  for (const one of all) {
    const count = SEARCHED.flatMap((name) => digestsIn(one.item, name)).length;
    if (batch.length === BATCH_SIZE || digests + count > MAX_BATCH_DIGESTS) {
      yield batch;
      batch = [];
      digests = 0;
    }
    batch.push(one);
    digests += count;
  }
  yield batch;
}

export function isMade(verdict: Verdict): boolean {
  return verdict === 'made' || verdict === 'claimed';
}

/** True if the broker produced a part of the file, which anyone could have copied into it. */
export function isPartial(verdict: Verdict): boolean {
  return verdict === 'signature-only' || verdict === 'data-key-only';
}

function verdictOf(sought: SearchItem, entry: Entry): Verdict {
  if (entry.kind !== 'key-use') return 'not-found';
  const output = entry.output?.sha256 ?? '';
  const hasInput = sought.input.includes(entry.input?.sha256 ?? '');
  if (sought.output.includes(output)) {
    const isOther = sought.isSignature && sought.input.length > 0 && !hasInput;
    return isOther ? 'other-content' : 'made';
  }
  if (hasInput || valuesOf(entry, 'artifact').some((digest) => sought.artifact.includes(digest))) {
    return contentVerdict(sought, entry, hasInput);
  }
  if (sought.stored?.digests.includes(output)) return 'data-key-only';
  return sought.embedded?.includes(output) ? 'signature-only' : 'not-found';
}

/** Judges an entry that names the item's content. That counts for signing alone: decrypting a ciphertext does not produce it. */
function contentVerdict(sought: SearchItem, entry: Entry, hasInput: boolean): Verdict {
  const { operation, output, performed } = entry;
  if (!operation.startsWith('sign')) return 'not-found';
  if (output?.sha256 === undefined) {
    return performed === 'yes' || performed === 'unknown' ? 'attempted' : 'not-found';
  }
  if (sought.isSignature) return 'not-found';
  const isClaimed = sought.artifact.includes(claimedFile(entry.request) ?? '');
  return isClaimed && !hasInput ? 'claimed' : 'made';
}

function addMatch(finding: Finding, verdict: Verdict, entry: Entry, keepsAll: boolean): void {
  if (verdict === 'not-found') return;
  // Whoever made a signature or data key inside the file must not be listed as a signer of the whole file.
  if (isPartial(verdict) && isMade(finding.verdict)) return;
  if (isMade(verdict) && isPartial(finding.verdict)) {
    finding.count = 0;
    finding.entries.length = 0;
  }
  if (VERDICTS.indexOf(verdict) < VERDICTS.indexOf(finding.verdict)) finding.verdict = verdict;
  finding.count++;
  if (keepsAll || !finding.entries.some((kept) => areAlike(kept, entry))) finding.entries.push(entry);
}

function areAlike(one: Entry, other: Entry): boolean {
  if (one.subject !== other.subject || one.key !== other.key || one.reason !== other.reason) return false;
  return valuesOf(one, 'approval')[0] === valuesOf(other, 'approval')[0];
}
