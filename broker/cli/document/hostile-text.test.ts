import { execFileSync } from 'node:child_process';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { lastmileLine } from '../../base/command-hint.ts';
import { commandStep } from '../../common/advice.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { code } from '../../evidence/document/builders.ts';
import { renderHtml } from '../../evidence/document/html.ts';
import { renderMarkdown } from '../../evidence/document/markdown.ts';
import { failureReportOf, formatReport } from '../shared/failure.ts';
import { screenText } from '../shared/screen.ts';
import { renderTerminal } from './terminal.ts';

const PLANTED = `lastmile freeze workload ${'x'.repeat(70)} && touch PLANTED`;
const PIECES = [PLANTED, `\`${PLANTED}\``, '`lastmile ', 'next: ', ': ', '`', "'", '\\', '\n', ' ', '    '];
const hostile = fc
  .array(
    fc.oneof(
      fc.constantFrom(...PIECES),
      fc.nat(99).map((length) => 'y'.repeat(length)),
    ),
    { maxLength: 8 },
  )
  .map((pieces) => pieces.join(''));
const forHostile = (check) => fc.assert(fc.property(hostile, check), { seed: 1, numRuns: 300 });

const REAL = lastmileLine`findings list`;
const itemsOf = (text) => [text, commandStep(text, REAL)];
const documentOf = (text) => ({
  title: 'T',
  gaps: [text],
  sections: [
    {
      blocks: [
        { type: 'text', text: [text, code(`${text}${PLANTED}`)] },
        { type: 'fields', fields: [['At', text]] },
        { type: 'table', columns: ['A', 'B'], rows: [[text, text]], empty: '' },
        { type: 'table', columns: [], rows: [], empty: text },
        { type: 'list', items: itemsOf(text) },
      ],
    },
  ],
});
const adviceLines = (output) => output.split('\n').filter((line) => /^ *(lastmile |next:)/.test(line));

it('prints only the composed command on a terminal', async () => {
  await forHostile((text) => {
    const lists = [{ title: 'Steps', items: itemsOf(text), least: 2 }];
    const screen = screenText({
      gaps: [text],
      conclusion: [text],
      lists,
      summary: [['Name', text]],
      details: 'all',
    });
    expect(adviceLines(screen)).toEqual([`      ${REAL}`]);
    expect(adviceLines(renderTerminal(documentOf(text)))).toEqual([`      ${REAL}`]);
  });
});

it('shows only the composed command as code in HTML and Markdown', async () => {
  await forHostile((text) => {
    expect(renderHtml(documentOf(text)).match(/<code>.*?<\/code>/g)).toEqual([`<code>${REAL}</code>`]);
    const unescaped = renderMarkdown(documentOf(text)).replace(/\\./g, '');
    expect(unescaped.match(/`[^`]*`?/g)).toEqual([`\`${REAL}\``]);
  });
});

it('prints the command of a gap as one in every format', () => {
  const command = lastmileLine`cluster final-log --lost ${'o'.repeat(40)} --reason '…'`;
  const gap = () => commandStep('a log was not read, so record its loss', command);
  const document = { title: 'T', gaps: [gap(), gap()], sections: [] };
  expect(renderTerminal(document).split(command)).toHaveLength(2);
  expect(screenText({ ...document, conclusion: [], lists: [], details: 'all' })).toContain(command);
  expect(renderMarkdown(document)).toContain(`: \`${command}\``);
  expect(renderHtml(document).match(/<code>lastmile/g)).toHaveLength(1);
});

it("keeps quoted text from adding a line to an error's advice", async () => {
  await forHostile((text) => {
    const error = new CliError(EXIT.failed, text, { advice: [`check ${text}`, 'repeat'] });
    const output = formatReport(failureReportOf(error));
    expect(adviceLines(output)).toEqual([expect.stringMatching(/^next: check /)]);
    expect(output).toMatch(/\nnext: check .*\nrepeat\n$/);
  });
});

it('keeps the value of a name with invisible characters in a pasted command', () => {
  const name = `a\nb\u202e'${'c'.repeat(120)}\t`;
  const items = [commandStep('Freeze it', lastmileLine`freeze subject ${name}`)];
  const output = renderTerminal({ title: 'T', gaps: [], sections: [{ blocks: [{ type: 'list', items }] }] });
  const pasted = output.slice(output.indexOf('lastmile'));
  expect(execFileSync('bash', ['-c', `lastmile() { printf %s "$3"; }\n${pasted}`]).toString()).toBe(name);
});
