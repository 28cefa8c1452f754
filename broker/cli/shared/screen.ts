/** Fits a report on one screen: its gaps, its conclusion, and as much of each list as there is room for. */

import { distinctTexts, type Text } from '../../common/advice.ts';
import { FEW, type ScreenList } from '../../evidence/shared/lists.ts';
import { listItem, paragraph, shortened, wrappedFields } from './layout.ts';

/** Every string is plain text, which is escaped and wrapped. */
export interface Screen {
  /** Why the report is incomplete. These come first. */
  readonly gaps?: readonly Text[];
  /** A few paragraphs, worst news first. Each is shown, but the end of a very long one is cut. */
  readonly conclusion: readonly Text[];
  readonly lists: readonly ScreenList[];
  /** A fixed number of fields. Empty ones are not shown. */
  readonly summary?: readonly (readonly [name: string, value: string])[];
  /** What else `--details` prints, such as `the timeline`. */
  readonly details: string;
}

const SCREEN_LINES = 36;
/** About six lines, and three. */
const PARAGRAPH_LENGTH = 500;
export const ITEM_LENGTH = 280;
const LEAD = 'Conclusion: ';

export function screenText(screen: Screen): string {
  const lists = screen.lists
    .filter(({ items }) => items.length > 0)
    .map((list) => ({ ...list, shown: list.least ?? 1 }));
  const head = headText(screen);
  const summary = wrappedFields(
    (screen.summary ?? []).map(([name, value]) => [name, cut(value, ITEM_LENGTH)]),
  );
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

/** Returns the first few distinct lines, and one that counts the others. */
export function firstLines<Line extends Text>(lines: readonly Line[]): (Line | string)[] {
  const all = distinctTexts(lines);
  return all.length > FEW ? [...all.slice(0, FEW), more(all.length - FEW)] : all;
}

function headText({ gaps = [], conclusion }: Screen): string {
  return [
    ...firstLines(gaps).map((gap) => paragraph('INCOMPLETE: ', cut(gap, ITEM_LENGTH))),
    ...conclusion
      .filter((text) => String(text) !== '')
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

function cut(text: Text, length: number): Text {
  return shortened(text, length, '[more in --details]');
}
