import { expect, it } from 'vitest';
import { renderHtml } from './html.ts';
import { sectionLink } from './links.ts';
import { html } from './markup.ts';
import { hintText, messageText } from './message.ts';

const SHELL = {
  navigation: html``,
  controls: html``,
  script: '',
  commandOptions: {},
  address: (to) => to,
  gapText: (gap) => gap,
};
const pageOf = (sections, more = {}) => renderHtml({ title: 'T', gaps: [], sections, ...more }, SHELL);
const shown = (text) => /<p>(.*)<\/p>/.exec(pageOf([{ blocks: [{ type: 'text', text }] }]))![1];

it('links a long page to each of its sections, below its conclusion', () => {
  const sections = [undefined, 'People', 'Changes, most dangerous first', 'People'].map((title) => ({
    title,
    blocks: [{ type: 'text', text: title ? 'rows' : 'conclusion' }],
  }));
  const page = pageOf(sections, { hasContents: true });
  const targets = [...page.matchAll(/<section [^>]*id="([^"]*)"/g)].map(([, id]) => `#${id}`);
  expect(targets).toEqual([sectionLink('People'), '#changes-most-dangerous-first']);
  expect([...page.matchAll(/<a href="([^"]*)"/g)].map(([, href]) => href)).toEqual(targets);
  expect(page).toMatch(/conclusion.*On this page.*<h2>People/s);
  expect(pageOf(sections)).not.toContain('On this page');
});

it.each([
  ['set `controls` or `x`', [], 'set <code>controls</code> or <code>x</code>'],
  ['`a`b` is not `valid`', ['a`b'], '<code>a`b</code> is not <code>valid</code>'],
  ['no entry has `b`: see `record`', ['`b`'], 'no entry has `b`: see <code>record</code>'],
  ['one ` alone', [], 'one ` alone'],
  ['a caller sent `lastmile unfreeze key k`', [], 'a caller sent lastmile unfreeze key k'],
])('shows the message %j with code, and leaves the text %j as it is', (text, quoted, expected) => {
  expect(shown(messageText(text, quoted))).toBe(expected);
});

it("shows the command in an error's advice as code, but not one that the user typed", () => {
  expect(shown(hintText('run `lastmile serve`'))).toBe('run <code>lastmile serve</code>');
  expect(shown(hintText('check `lastmile x`', ['`lastmile x`']))).toBe('check `lastmile x`');
});
