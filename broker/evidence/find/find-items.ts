/** Gives each item its verdict: who produced it, and who opened it. `audit find` and the console both call it. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import type { History } from '../../audit/history/history.ts';
import { type Gap, unreadGaps, verdictOf } from '../../audit/history/verdict.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { type Coverage, firstEntries, type LogQueries } from '../../audit/query/queries.ts';
import { attributor, ownLog } from '../query/attribution.ts';
import { type Generations, generationId, type JudgedFinding } from './judged-finding.ts';
import { type Finding, isPartial, lookUp } from './lookup.ts';
import { DECRYPTIONS } from './reads/key-uses.ts';
import { findReads, type ReadSearch, type RowReads } from './reads/reads.ts';
import type { StoredRow } from './reads/stored-value.ts';
import type { SearchItem } from './search-item.ts';

export interface Search {
  readonly sought: readonly SearchItem[];
  readonly within: Filter;
  /** Keeps every entry that produced an item, instead of the first of each kind. */
  readonly keepsAll?: boolean;
  /** False if all logs are copies. */
  readonly hasBrokers: boolean;
  /** Tells the user how to add a log that is missing. */
  readonly include?: string;
}

export interface Found extends Coverage {
  /** In the order of the items. A file of records has one for each record. */
  readonly findings: readonly JudgedFinding[];
  readonly generations: Generations;
  /** Those of the search for who produced the items. */
  readonly gaps: readonly Gap[];
  /** Present if a finding has `reads`. */
  readonly readSearch?: ReadSearch;
}

type Logs = Pick<History, 'ask' | 'isMerged'>;

/** What one item is asked. */
interface Question {
  /** Undefined if only its reads are wanted. */
  readonly produced: JudgedFinding | undefined;
  readonly rows: readonly StoredRow[];
}

/** True if the finding's own verdict says whether it was opened, and not who produced it. */
export function isAboutReads({ verdict, reads }: JudgedFinding): boolean {
  return verdict === reads?.verdict;
}

export function asksForReads({ operation = [] }: Filter): boolean {
  return [operation].flat().some((name) => DECRYPTIONS.includes(String(name)));
}

export async function findItems(history: Logs, search: Search): Promise<Found> {
  const { within, include } = search;
  const options = include === undefined ? {} : { include };
  const { judged, gaps, ...coverage } = await findProducers(history, search, options);
  const questions = judged.map(({ item, finding }) => questionFor(item, finding, asksForReads(within)));
  const rows = questions.flatMap((question) => question.rows);
  if (rows.length === 0) return { ...coverage, findings: judged.map(({ finding }) => finding), gaps };

  const { answers, search: readSearch } = await findReads(history, rows, within, options);
  const byRow = new Map(rows.map((row, i) => [row, answers[i]]));
  const findings = questions.flatMap(({ produced, rows: own }) => {
    if (own.length === 0) return produced ?? [];
    return own.flatMap((row) => withReads(row, byRow.get(row), produced));
  });
  return { ...coverage, findings, gaps: findings.every(isAboutReads) ? [] : gaps, readSearch };
}

function questionFor(item: SearchItem, produced: JudgedFinding, onlyReads: boolean): Question {
  const { name, rows, stored, doubt } = item;
  // An export that was signed as a whole is a signed file, like any other.
  if (rows !== undefined && (onlyReads || produced.count === 0)) return { produced: undefined, rows };
  if (stored !== undefined) {
    return { produced: onlyReads ? undefined : produced, rows: [{ name, stored }] };
  }
  if (!onlyReads || item.isSignature) return { produced, rows: [] };
  // Any other file or digest may be that of a raw ciphertext.
  const digests = doubt === undefined ? item.input.slice(0, 1) : [];
  return { produced: undefined, rows: [{ name, stored: { digests }, problem: doubt }] };
}

function withReads(
  { name, id }: StoredRow,
  answer: RowReads | undefined,
  produced: JudgedFinding | undefined,
): JudgedFinding[] {
  if (answer === undefined) return [];
  const { reads, entries, attributions } = answer;
  if (produced !== undefined) return [{ ...produced, reads }];
  const count = reads.readers.reduce((sum, reader) => sum + reader.count, 0);
  const { verdict } = reads;
  return [
    { name, id, verdict, isConclusive: verdict !== 'inconclusive', count, entries, attributions, reads },
  ];
}

async function findProducers(history: Logs, search: Search, options: { readonly include?: string }) {
  const { sought, within, hasBrokers } = search;
  // Whoever names several logs of a running cluster asks about all of it.
  const ifAllFound = history.isMerged && hasBrokers ? 'visible-entries' : 'matches';
  const { found, gaps } = await history.ask(
    (log) => trace(log, search),
    ({ findings }) => ({
      about: findings.some(({ verdict }) => verdict === 'not-found') ? 'all-entries' : ifAllFound,
      since: within.since,
      ...options,
    }),
  );
  const { findings, ...coverage } = found;
  const isWholeLog = verdictOf(gaps, 'absence').status === 'complete';
  const judged = sought.flatMap((item, i) => {
    const finding = findings[i];
    return finding === undefined
      ? []
      : [{ item, finding: { ...finding, ...judge(finding, item, isWholeLog) } }];
  });
  const missed = judged.filter(({ finding }) => finding.verdict === 'not-found');
  return {
    ...coverage,
    judged,
    gaps: [...gaps, ...unreadGaps(missed.flatMap(({ item }) => item.doubt ?? []))],
  };
}

async function trace(log: LogQueries, { sought, within, keepsAll = false }: Search) {
  const found = await lookUp(log, sought, within, { keepsAll });
  const entries = found.findings.flatMap((finding) => finding.entries);
  const attribute = await attributor(log, entries);
  const findings = found.findings.map((one) => ({ ...one, attributions: one.entries.map(attribute) }));
  return { ...found, findings, generations: await generationsOf(log, entries) };
}

function judge(
  { verdict }: Finding,
  { doubt, isSignature, verifyWith }: SearchItem,
  isWholeLog: boolean,
): Pick<JudgedFinding, 'isConclusive' | 'uncheckedContent'> {
  const unchecked = verifyWith === undefined ? {} : { uncheckedContent: { verifyWith } };
  if (verdict === 'not-found') return { isConclusive: isWholeLog && doubt === undefined };
  if (isPartial(verdict)) return { isConclusive: false, ...unchecked };
  // A file that matches by its own digest needs no further check.
  return { isConclusive: verdict !== 'attempted', ...(isSignature && unchecked) };
}

async function generationsOf(log: LogQueries, uses: readonly Entry[]): Promise<Generations> {
  const generations: Record<string, Entry['detail']> = {};
  for (const entry of uses) {
    const from = entry.generation;
    if (from === undefined || generationId(entry) in generations) continue;
    const own = ownLog(log, entry);
    const { entries } = await firstEntries(own, { kind: 'software-generation' }, { from, before: from + 1 });
    generations[generationId(entry)] = entries[0]?.entry.detail;
  }
  return generations;
}
