/** Says in sentences what a search for reads found, for the CLI and the console alike. */

import { commandName } from '../../base/command-hint.ts';
import { formatCount } from '../document/format.ts';
import type { Approvers } from '../query/approvers.ts';
import { type JudgedFinding, VERDICT_LABELS } from './judged-finding.ts';
import type { Caveat, Doubt, ReadSearch, Reads } from './reads/reads.ts';
import type { Requester } from './reads/requests.ts';

export type ValueFinding = JudgedFinding & { readonly reads: Reads };

/** One caller's requests for all the values. `count` counts a request once, even if values share its data key. */
export interface Caller extends Requester, Partial<Approvers> {
  readonly values: number;
}

const NEW_DATA_KEY = commandName('re-encrypt --new-data-key');

const DOUBTS: Readonly<Record<Doubt, string>> = {
  unreadable: 'It could not be read.',
  'no-origin':
    'No entry records its encryption, so earlier copies cannot be followed. It is older than the log, damaged, or from elsewhere.',
  imported: 'It was encrypted outside Lastmile, and reads from before its migration may have no entry.',
  'new-data-key': `It may come from ${NEW_DATA_KEY}, which no entry links to the earlier value. Search a backup from before that too.`,
  replaced: `${NEW_DATA_KEY} replaced it or a value with its data key, and no entry links to the result. Search the current value too.`,
  'raw-rsa':
    'Its RSA key has served raw ciphertexts, which cannot be matched with a digest or with another copy.',
  'opened-earlier':
    'It was opened before the period, and a data key cache can open it again without an entry.',
  gap: 'Entries that may concern it were not searched.',
};

const CAVEATS: Readonly<Record<Caveat, string>> = {
  'shared-data-key':
    'Its data key is shared: one read opens every value with that key, and the log does not say which was wanted.',
  cache: 'A reader gets the data key, and can read again without an entry, as a data key cache does.',
  sealer: 'Whoever sealed it had the data key, and can read it without a request if they kept that key.',
};

export const DENIED_TEXT = 'Denied requests name no ciphertext, so these may concern any value of the key.';

export function hasReads(finding: JudgedFinding): finding is ValueFinding {
  return finding.reads !== undefined;
}

export function conclusionOf(findings: readonly ValueFinding[], { isFiltered }: ReadSearch): string {
  const scope = isFiltered ? ' Only the requests that match the filters count.' : '';
  const [only] = findings;
  if (only !== undefined && findings.length === 1) return soleConclusion(only.reads) + scope;
  const count = (verdict: Reads['verdict']): string =>
    formatCount(findings.filter(({ reads }) => reads.verdict === verdict).length);
  return `Of ${formatCount(findings.length)} values: ${count('opened')} opened, ${count('not-opened')} not opened, ${count('inconclusive')} inconclusive.${scope}`;
}

function soleConclusion({ verdict, readers }: Reads): string {
  const label = VERDICT_LABELS[verdict];
  if (verdict === 'not-opened') return `${label}: the broker decrypted no copy of it for a caller.`;
  if (verdict === 'inconclusive') return `${label}: no read was found, but one may be missing.`;
  const count = readers.reduce((sum, reader) => sum + reader.count, 0);
  const workloads = new Set(readers.map(({ workload }) => workload));
  const [first] = workloads;
  const who = workloads.size === 1 ? first : `${workloads.size} workloads`;
  return `${label} ${count === 1 ? 'once' : `${formatCount(count)} times`}, by ${who}.`;
}

/** Returns a sentence for each doubt and caveat that applies, with the number of values if there are several. */
export function notesOf(findings: readonly ValueFinding[]): string[] {
  const all = findings.map(({ reads }) => reads);
  const problem = findings.find(({ reads }) => reads.problem !== undefined);
  return Object.entries({ ...DOUBTS, ...CAVEATS }).flatMap(([code, sentence]) => {
    const { length } = all.filter((reads) => codesOf(reads).includes(code));
    if (length === 0) return [];
    const example = code === 'unreadable' && problem ? ` See ${problem.name}: ${problem.reads.problem}` : '';
    const count =
      findings.length === 1 ? '' : `${code} (${formatCount(length)} of ${formatCount(all.length)}): `;
    return [count + sentence + example];
  });
}

export function codesOf({ doubts, caveats }: Reads): string[] {
  return [...doubts, ...caveats];
}

/** Adds up the readers or the refused requests of all values. Oldest first. */
export function callersOf(findings: readonly ValueFinding[], list: 'readers' | 'refused'): Caller[] {
  const requesters = findings.flatMap(
    ({ reads }): readonly (Requester & Partial<Approvers>)[] => reads[list],
  );
  const groups = Map.groupBy(requesters, ({ workload, onBehalfOf, credential, peer, reason, approvers }) =>
    JSON.stringify([workload, onBehalfOf, credential, peer, reason, approvers]),
  );
  const callers = [...groups.values()].map((group) => {
    // Values with one data key have the same objects.
    const distinct = [...new Set(group)];
    const first = distinct.reduce((a, b) => (b.firstAt < a.firstAt ? b : a));
    const { lastAt } = distinct.reduce((a, b) => (b.lastAt > a.lastAt ? b : a));
    const count = distinct.reduce((sum, one) => sum + one.count, 0);
    return { ...first, lastAt, count, values: group.length };
  });
  return callers.sort((a, b) => a.firstAt.localeCompare(b.firstAt));
}

export function readerNames({ readers }: Reads): string[] {
  return [...new Set(readers.map(({ workload }) => workload))];
}

/** Opened values first, and those that are known to be unopened last. */
export function openedFirst(findings: readonly ValueFinding[]): ValueFinding[] {
  const order = ['opened', 'inconclusive', 'not-opened'];
  return findings.toSorted((a, b) => order.indexOf(a.reads.verdict) - order.indexOf(b.reads.verdict));
}

/** False if only the filters hid who produced a value. NOT FOUND beside its reads would seem to deny them. */
export function isOriginShown({ verdict, reads }: JudgedFinding): boolean {
  if (reads === undefined) return true;
  if (verdict !== 'not-found') return verdict !== reads.verdict;
  return reads.sealed === undefined && reads.verdict !== 'opened';
}
