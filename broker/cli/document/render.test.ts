import { describe, expect, it } from 'vitest';
import { mention } from '../../common/advice.ts';
import { renderHtml } from '../../evidence/document/html.ts';
import { renderMarkdown } from '../../evidence/document/markdown.ts';
import { html } from '../../evidence/document/markup.ts';
import { renderTerminal } from './terminal.ts';

const SHELL = {
  navigation: html``,
  controls: html``,
  script: '',
  commandOptions: {},
  address: (href) => href,
  gapText: (gap) => gap,
};
const documentOf = (...blocks) => ({ title: 'T', gaps: [], sections: [{ blocks }] });
const markdownOf = (block) => renderMarkdown(documentOf(block)).slice('# T\n\n'.length, -1);
const timeline = (...values) => ({
  type: 'timeline',
  series: [{ name: 'Uses' }, { name: 'Denials', tone: 'bad' }],
  stepMs: 3_600_000,
  intervals: values.map((one, i) => ({ start: i * 3_600_000, values: one, href: `/search?n=${i}` })),
});

/** A document with `text` in every field of every block. */
const filledWith = (text) => ({
  title: text,
  subtitle: text,
  gaps: [text],
  sections: [
    {
      title: text,
      blocks: [
        { type: 'text', text: [text, { text, href: text }, { text, code: true, tone: 'bad' }, { leaf: 7 }] },
        { type: 'notice', tone: 'bad', text },
        { type: 'stats', stats: [{ label: text, value: text, note: text, href: text }] },
        { type: 'fields', fields: [[text, text]] },
        { type: 'list', items: [text] },
        { type: 'table', columns: [text], rows: [[text]], empty: '' },
        { type: 'table', columns: [], rows: [], empty: text },
        { type: 'bars', bars: [{ label: text, value: 1, href: text }], empty: '' },
        {
          ...timeline([1]),
          series: [{ name: text }],
          markers: [{ at: 1, label: text, href: text }],
          markerName: text,
        },
        { type: 'command', purpose: text, command: text },
        { type: 'details', summary: text, text },
        {
          type: 'form',
          action: text,
          submit: text,
          fields: [
            { name: text, label: text, value: text, placeholder: text },
            { name: text, label: text, options: [text] },
          ],
        },
      ],
    },
  ],
});

describe('HTML', () => {
  it('escapes text so that it cannot add elements or attributes', () => {
    const syntax = (text) => renderHtml(filledWith(text), SHELL).match(/<\w*|[>"']/g);
    expect(syntax(`"'><b x="y">`)).toEqual(syntax('twelve chars'));
  });

  it('renders external and javascript: link targets as relative links within the console', () => {
    for (const href of ['//example.org', 'javascript:x', 'https://example.org'])
      expect(renderHtml(documentOf({ type: 'text', text: { text: 'x', href } }), SHELL)).toContain(
        '<a href="./',
      );
  });

  it('has no links, forms, buttons or script in a report', () => {
    expect(renderHtml(filledWith('x'))).not.toMatch(/<(a|form|button|script)\b/);
  });

  it('scales and links the bars of a chart, and describes them in text', () => {
    const page = renderHtml(documentOf(timeline([1000, 0], [0, 0], [500, 1])), SHELL);
    const heights = [...page.matchAll(/<rect class="(?:series0|bad)"[^>]*height="([\d.]+)"/g)];
    expect(heights.map(([, height]) => Number(height))).toEqual([190, 0, 95, 2]);
    expect(page).toContain(
      '<a href="./search?n=2"><title>1970-01-01 02:00 UTC. Uses: 500, Denials: 1</title>',
    );
    expect(page).toContain('Uses: 1,500, Denials: 1"');
    expect(renderHtml(documentOf(timeline([0, 0])))).toContain('No activity in this period.');
  });
});

describe('Markdown', () => {
  it.each([
    ['<b> ![a](b) *c* _d_ &lt;', String.raw`\<b\> !\[a\](b) \*c\* \_d\_ \&lt;`],
    ['# heading', String.raw`\# heading`],
    ['    - item', String.raw`\- item`],
    ['1. item', String.raw`1\. item`],
    [['see ht', 'tps://example.org'], String.raw`see https\://example.org`],
    ['POLICY_DENIED', 'POLICY_DENIED'],
    [{ text: 'a`b', code: true }, '`` a`b ``'],
    [
      [
        { text: 'a', code: true },
        { text: 'b', code: true },
      ],
      '`a` `b`',
    ],
    [['run ', mention('status')], 'run `lastmile status`'],
    ['run `lastmile status`', 'run \\`lastmile status\\`'],
  ])('renders %j without letting it inject Markdown formatting', (text, expected) => {
    expect(markdownOf({ type: 'text', text })).toBe(expected);
  });

  it('keeps text inside its table cell or code block', () => {
    const rows = [['a|b', { text: 'c|d', code: true }]];
    expect(markdownOf({ type: 'table', columns: ['A', 'B'], rows })).toContain('| a\\|b | `c\\|d` |');
    expect(markdownOf({ type: 'details', summary: 'S', text: '```\nx' })).toBe('S\n\n````text\n```\nx\n````');
  });

  it('renders a timeline chart as a table, omitting the time intervals whose counts are all zero', () => {
    expect(
      markdownOf(timeline([0, 0], [1200, 3]))
        .split('\n')
        .slice(2),
    ).toEqual(['| 1970-01-01 01:00 UTC | 1,200 | 3 |']);
  });
});

describe.each([
  ['HTML', (document) => renderHtml(document, SHELL)],
  ['Markdown', renderMarkdown],
  ['plain text', (document) => renderTerminal(document).toLowerCase()],
])('a report rendered as %s', (_name, render) => {
  it('makes control and bidirectional characters visible', () => {
    const output = render(filledWith('a\u202eb\u001bc\r'));
    for (const character of '\u202e\u001b\r') expect(output).not.toContain(character);
    expect(output).toContain('u{202e}');
  });

  it('prints warnings about incomplete data before the content', () => {
    const document = documentOf({ type: 'text', text: 'the result' });
    expect(render({ ...document, gaps: ['pruned'] })).toMatch(/incomplete.*pruned.*the result/s);
    expect(render(document)).not.toContain('incomplete');
  });
});

it("adds the console's options to a command before its `--`", () => {
  const block = { type: 'command', purpose: 'Show it', command: 'lastmile keys show -- -k' };
  const page = renderHtml(documentOf(block), { ...SHELL, commandOptions: { instance: '-i' } });
  expect(page.replaceAll(/<\/?span>/g, '')).toContain('<pre>lastmile keys show --instance=-i -- -k</pre>');
});
