/** Looks up digests in an audit log and decides whether the broker produced each item. */

import type { Entry } from '../../../audit/entry/entry-format.ts';
import { valuesOf } from '../../../audit/query/dimensions.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { formerMembersIn } from '../../../audit/query/multi-log.ts';
import { allPages, type Coverage, type LogQueries } from '../../../audit/query/queries.ts';
import { claimedFile } from '../../../proto/file-claim.ts';
import type { SearchItem } from './search-items.ts';

/** In order of precedence: if an item's entries give different verdicts, the earliest in this list wins. */
export const VERDICTS = ['made', 'claimed', 'other-content', 'attempted', 'not-found'] as const;
export type Verdict = (typeof VERDICTS)[number];

export interface Finding {
  readonly name: string;
  verdict: Verdict;
  count: number;
  /** The first entry per workload, key and outcome, so that an attacker's single use stands out. */
  readonly entries: Entry[];
}

const SEARCHED = ['input', 'output', 'artifact'] as const;
/** Items per query. Each has up to 16 digests, and a batch must fit in one request. */
const BATCH_SIZE = 2000;

/** Returns one finding per item, in the same order. `sought` must not be empty. */
export async function lookUp(
  log: LogQueries,
  sought: readonly SearchItem[],
  within: Filter,
): Promise<Coverage & { readonly findings: readonly Finding[] }> {
  const all = sought.map((item) => {
    const finding: Finding = { name: item.name, verdict: 'not-found', count: 0, entries: [] };
    return { item, finding };
  });
  let coverage: Coverage | undefined;
  for (let at = 0; at < all.length; at += BATCH_SIZE) {
    const batch = all.slice(at, at + BATCH_SIZE);
    const byDigest = new Map<string | undefined, typeof batch>();
    for (const one of batch)
      for (const digest of SEARCHED.flatMap((name) => one.item[name]))
        byDigest.getOrInsert(digest, []).push(one);
    const anyOf = SEARCHED.map((name) => ({ [name]: batch.flatMap(({ item }) => item[name]) }));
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
        for (const { item, finding } of new Set(digests.flatMap((digest) => byDigest.get(digest) ?? [])))
          addMatch(finding, verdictOf(item, entry), entry);
      }
    }
  }
  return { ...coverage!, findings: all.map(({ finding }) => finding) };
}

function verdictOf(sought: SearchItem, entry: Entry): Verdict {
  const { kind, operation, input, output, performed } = entry;
  if (kind !== 'key-use') return 'not-found';
  if (sought.output.includes(output?.sha256 ?? '')) {
    const isOther =
      sought.isSignature && sought.input.length > 0 && !sought.input.includes(input?.sha256 ?? '');
    return isOther ? 'other-content' : 'made';
  }
  // Only the input matches from here on. That counts for signing alone: decrypting a ciphertext does not produce it.
  if (!operation.startsWith('sign')) return 'not-found';
  if (output?.sha256 !== undefined) {
    if (sought.isSignature) return 'not-found';
    const isClaimed = sought.artifact.includes(claimedFile(entry.request) ?? '');
    return isClaimed && !sought.input.includes(input?.sha256 ?? '') ? 'claimed' : 'made';
  }
  return performed === 'yes' || performed === 'unknown' ? 'attempted' : 'not-found';
}

function addMatch(finding: Finding, verdict: Verdict, entry: Entry): void {
  if (verdict === 'not-found') return;
  if (VERDICTS.indexOf(verdict) < VERDICTS.indexOf(finding.verdict)) finding.verdict = verdict;
  finding.count++;
  const isAlike = ({ subject, key, reason }: Entry) =>
    subject === entry.subject && key === entry.key && reason === entry.reason;
  if (!finding.entries.some(isAlike)) finding.entries.push(entry);
}
