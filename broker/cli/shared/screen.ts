/** Fits a report on one screen: its gaps, its conclusion, and as much of each list as there is room for. */

import { listItem, paragraph, wrappedFields } from './layout.ts';

export interface ScreenList {
  readonly title: string;
  /** Most urgent first. A command in backticks after an item's final colon gets its own lines. */
  readonly items: readonly string[];
  /** How many items are shown even on a full screen. By default, one. */
  readonly least?: number;
}

/** Every string is plain text, which is escaped and wrapped. */
export interface Screen {
  /** Why the report is incomplete. These come first. */
  readonly gaps?: readonly string[];
  /** A few paragraphs, worst news first. Each is shown, but the end of a very long one is cut. */
  readonly conclusion: readonly string[];
  readonly lists: readonly ScreenList[];
  /** A fixed number of fields. Empty ones are not shown. */
  readonly summary?: readonly (readonly [name: string, value: string])[];
  /** What else `--details` prints, such as `the timeline`. */
  readonly details: string;
}

const SCREEN_LINES = 36;
const MAX_GAPS = 3;
/** About five lines, and three. */
const PARAGRAPH_LENGTH = 420;
const ITEM_LENGTH = 280;
const LEAD = 'Conclusion: ';

export function screenText(screen: Screen): string {
  const lists = screen.lists
    .filter(({ items }) => items.length > 0)
    .map((list) => ({ ...list, shown: list.least ?? 1 }));
  const head = headText(screen);
  const summary = wrappedFields((screen.summary ?? []).map(([name, value]) => [name, cut(value, ITEM_LENGTH)]));
  const foot = paragraph('', `--details adds ${screen.details}.`, 2);
  const text = (): string => [head, ...lists.map(listText), summary, foot].filter(Boolean).join('\n');
  // The lists take turns, so that a long one cannot crowd out the others.
  for (let turn = 0; turn < SCREEN_LINES; turn++) {
    for (const list of lists.filter(({ shown, items }) => shown < items.length)) {
      list.shown++;
      if (text().trimEnd().split('\n').length > SCREEN_LINES) list.shown--;
    }
  }
  return text();
}

/** Names the first few distinct values, as in `a, b, c and 12 more`. */
export function someOf(names: Iterable<string>, most = 3): string {
  const all = [...new Set(names)];
  const shown = all.slice(0, most).join(', ');
  return all.length > most ? `${shown} and ${all.length - most} more` : shown;
}

function headText({ gaps = [], conclusion }: Screen): string {
  const distinct = [...new Set(gaps)];
  const shown = distinct.slice(0, MAX_GAPS).map((gap) => cut(gap, ITEM_LENGTH));
  if (distinct.length > MAX_GAPS) shown.push(more(distinct.length - MAX_GAPS));
  return [
    ...shown.map((gap) => paragraph('INCOMPLETE: ', gap)),
    ...conclusion
      .filter(Boolean)
      .map((text, i) => paragraph((i === 0 ? LEAD : '').padEnd(LEAD.length), cut(text, PARAGRAPH_LENGTH))),
  ].join('');
}

function listText({ title, items, shown }: ScreenList & { readonly shown: number }): string {
  const lines = items.slice(0, shown).map((item) => listItem(item, (text) => cut(text, ITEM_LENGTH)));
  const rest = items.length > shown ? `  ${more(items.length - shown)}\n` : '';
  return `${paragraph('', title, 4)}${lines.join('')}${rest}`;
}

function more(count: number): string {
  return `and ${count} more; --details lists them`;
}

/** Cuts between words, and outside backticks, so that no part of a name or command passes for the whole. */
function cut(text: string, length: number): string {
  if (text.length <= length) return text;
  const mark = ' [more in --details]';
  const words = text.slice(0, length - mark.length).replace(/ \S*$/, '');
  return words.replace(/ ?`lastmile[^`]*$/, '') + mark;
}
