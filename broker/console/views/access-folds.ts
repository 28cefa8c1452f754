/** Keeps the Access view short: each section shows its first rows, and a link that unfolds it. */

import { lastmileLine } from '../../base/command-hint.ts';
import { suggest } from '../../common/advice.ts';
import { paragraph } from '../../evidence/document/builders.ts';
import type { Block, Inline } from '../../evidence/document/document.ts';
import { formatCount } from '../../evidence/document/format.ts';
import { sectionLink, viewLink } from '../../evidence/document/links.ts';
import {
  type AccessChange,
  accessChangeBlocks,
  isSingleEntry,
} from '../../evidence/reports/access-history/access-changes.ts';
import { MAX_ROWS } from './parts.ts';

export interface Fold {
  readonly isOpen: boolean;
  /** The address of the view with this section unfolded. */
  readonly href: string;
}

const FOLDED_ROWS = 8;
const FOLDED_CHANGES = 3;
const FOLDED_SENTENCES = 3;
const NO_CHANGE = 'No change of access was found in this period.';

export function foldOf(title: string, params: URLSearchParams): Fold {
  const anchor = sectionLink(title);
  const all = anchor.slice(1);
  return { isOpen: params.get('all') === all, href: viewLink('/access', { all }) + anchor };
}

/** These tables do not depend on the period, so a shorter one would not show more. */
export function foldedTable<Row>(
  { isOpen, href }: Fold,
  rows: readonly Row[],
  empty: string,
  columns: Record<string, (row: Row) => Inline>,
): Block[] {
  const shown = rows
    .slice(0, isOpen ? MAX_ROWS : FOLDED_ROWS)
    .map((row) => Object.values(columns).map((cell) => cell(row)));
  const block: Block = { type: 'table', columns: Object.keys(columns), rows: shown, empty };
  if (rows.length === shown.length) return [block];
  const count = `Showing ${shown.length} of ${formatCount(rows.length)} rows. `;
  const all = ['For all, run ', suggest(lastmileLine`audit access-review --json`), '.'];
  return [block, paragraph([count, isOpen ? all : { text: 'Show more', href }])];
}

/** Never folds a change that weakens a control or gives a person power, nor a sentence that says so or names a method. */
export function foldedChanges({ isOpen, href }: Fold, changes: readonly AccessChange[]): Block[] {
  if (isOpen) return accessChangeBlocks(changes, NO_CHANGE, true);
  const { single = [], detailed = [] } = Object.groupBy(changes, (one) =>
    isSingleEntry(one) ? 'single' : 'detailed',
  );
  const kept = [
    ...detailed.filter((one, i) => i < FOLDED_CHANGES || powersIn(one).length > 0),
    ...single.slice(0, FOLDED_CHANGES),
  ];
  const shortened = kept.map(withFirstSentences);
  const blocks = accessChangeBlocks(shortened, NO_CHANGE, true);
  if (kept.length === changes.length && shortened.every((one, i) => one === kept[i])) return blocks;
  const count = `Showing ${kept.length} of ${formatCount(changes.length)} changes, with their first sentences. `;
  return [...blocks, paragraph([count, { text: 'Show all', href }])];
}

function powersIn({ risks }: AccessChange): string[] {
  return risks.filter(({ danger }) => danger !== 'wider-access').map(({ text }) => text);
}

function withFirstSentences(change: AccessChange): AccessChange {
  const powers = new Set(powersIn(change));
  const sentences = change.sentences.filter(
    (text, i) => i < FOLDED_SENTENCES || powers.has(text) || text.includes('Admin.'),
  );
  const rest = change.sentences.length - sentences.length;
  return rest <= 1 ? change : { ...change, sentences: [...sentences, `and ${formatCount(rest)} more`] };
}
