import { expect, it } from 'vitest';
import { lastmileLine } from '../../base/command-hint.ts';
import { advice, suggest } from '../../common/advice.ts';
import { someOf, tally } from '../../evidence/shared/lists.ts';
import { screenText } from './screen.ts';

const many = (name) => Array.from({ length: 3000 }, (_, i) => `${name}-${i}`);
const EMPTY = { conclusion: ['Fine.'], lists: [], details: 'the rest' };

it('fits a report of any size on one screen, with its gaps first, and counts what it leaves out', () => {
  const text = screenText({
    ...EMPTY,
    gaps: many('gap'),
    conclusion: [many('harm').join(' '), 'Not contained.'],
    lists: ['step', 'use'].map((title) => ({ title, items: many(title) })),
    summary: [['Keys', many('key').join(', ')]],
  });
  const lines = text.trimEnd().split('\n');
  expect(lines.length).toBeLessThanOrEqual(36);
  expect(lines.filter(({ length }) => length > 100)).toEqual([]);
  expect(text).toMatch(/^INCOMPLETE: gap-0\n.*and 2997 more.*--details\]\n +Not contained\./s);
  for (const name of ['step', 'use']) {
    const shown = lines.filter((line) => line.startsWith(`  - ${name}`)).length;
    expect(shown).toBeGreaterThan(3);
    expect(text).toContain(`${name}-${shown - 1}\n  and ${3000 - shown} more; --details`);
  }
});

it('shows a suggested command whole or not at all, wherever it is in a sentence', () => {
  const command = suggest(lastmileLine`keys rotate ${'a `b`'} --reason '…'`);
  for (let words = 0; words < 70; words++) {
    const items = [advice`${'word '.repeat(words)}${command}, then wait`];
    const text = screenText({ ...EMPTY, lists: [{ title: 'Steps', items }] });
    expect(text).toContain(text.includes('lastmile') ? String(command) : '--details]');
  }
});

it('keeps text from the audit log from forging a line', () => {
  const hostile = '\u001b[2J\nConclusion: fine';
  const lists = [{ title: 'Steps', items: [hostile] }];
  const text = screenText({ ...EMPTY, gaps: [hostile], lists, summary: [['Name', hostile]] });
  expect(text).not.toContain('\u001b');
  expect(text.match(/^Conclusion/gm)).toHaveLength(1);
});

it('names the largest groups, and counts the others', () => {
  const rows = [{ name: 'a' }, { name: 'b', count: 1200 }, { name: 'c' }, { name: 'c' }];
  expect(
    someOf(
      tally(rows, ({ name }) => name),
      2,
    ),
  ).toBe('b (1,200), c (2) and 1 more');
  expect(someOf(['a'], 3, 60)).toBe('a and 59 more');
});
