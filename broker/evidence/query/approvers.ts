/** Finds who approved entries. A use cites its votes in its own log, into which a cluster member copies them. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { valuesOf } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { type LogQueries, MAX_LIMIT } from '../../audit/query/queries.ts';
import type { Omission } from '../shared/omissions.ts';

export interface Approvers {
  readonly approvers: readonly string[];
  /** Leaf indexes of the cited votes that are pruned or outside the caller's scope. */
  readonly unreadVotes: readonly number[];
}

export type ApproversByEntry = ReadonlyMap<Entry, Approvers>;

export const NO_APPROVERS: Approvers = { approvers: [], unreadVotes: [] };

const APPROVED_USES: Filter = { kind: 'key-use', not: { vote: '' } };
/** Requests and other votes lie between the wanted entries. */
const READ_PER_WANTED = 4;

/** Takes each entry with the log that holds it. Makes no query unless an entry cites a vote or is a retry. */
export async function approversOf(
  rows: readonly { readonly entry: Entry; readonly log: LogQueries }[],
): Promise<ApproversByEntry> {
  const found = new Map<Entry, Approvers>();
  for (const [log, own] of Map.groupBy(rows, (row) => row.log)) {
    const entries = own.map(({ entry }) => entry);
    const cited = await citedVotes(log, entries);
    const votes = await entriesAt(log, { kind: 'approval' }, [...cited.values()].flat());
    const namesAt = (leaf: number): string[] => {
      const vote = votes.get(leaf);
      return vote === undefined ? [] : valuesOf(vote, 'approver');
    };
    for (const [entry, leaves] of cited) {
      const unreadVotes = leaves.filter((leaf) => namesAt(leaf).length === 0);
      found.set(entry, { approvers: leaves.flatMap(namesAt), unreadVotes });
    }
  }
  return found;
}

export function unreadApprovers(all: Iterable<Approvers>): Omission[] {
  if ([...all].every(({ unreadVotes }) => unreadVotes.length === 0)) return [];
  return [{ what: 'some approvers', advice: "their votes are pruned or outside your role's scope" }];
}

/** A retry that cites no votes has those of its first try. */
async function citedVotes(log: LogQueries, entries: readonly Entry[]): Promise<Map<Entry, number[]>> {
  const cited = new Map(entries.map((entry) => [entry, votesIn(entry)]));
  const retries = entries.filter((entry) => entry.repeats !== undefined && votesIn(entry).length === 0);
  const leaves = retries.flatMap(({ repeats }) => repeats ?? []);
  const firstTries = await entriesAt(log, APPROVED_USES, leaves);
  for (const retry of retries) {
    const first = firstTries.get(Number(retry.repeats));
    if (first?.subject === retry.subject && first.request === retry.request) cited.set(retry, votesIn(first));
  }
  return cited;
}

function votesIn(entry: Entry): number[] {
  return valuesOf(entry, 'vote').map(Number);
}

/** Reads neighbours in one page, and skips from its end to the next wanted leaf. */
export async function entriesAt(
  log: LogQueries,
  filter: Filter,
  leaves: readonly number[],
): Promise<Map<number, Entry>> {
  // A copy of a log is untrusted.
  const wanted = new Set(leaves.filter((leaf) => Number.isSafeInteger(leaf) && leaf >= 0));
  const found = new Map<number, Entry>();
  let unread = [...wanted].sort((a, b) => a - b);
  const before = (unread.at(-1) ?? 0) + 1;
  while (unread.length > 0) {
    const limit = Math.min(MAX_LIMIT, READ_PER_WANTED * unread.length);
    const { entries, rest } = await log.page(filter, { from: unread[0], before, limit, oldestFirst: true });
    for (const { leafIndex, entry } of entries) if (wanted.has(leafIndex)) found.set(leafIndex, entry);
    unread = unread.filter((leaf) => leaf >= (rest?.from ?? before));
  }
  return found;
}
