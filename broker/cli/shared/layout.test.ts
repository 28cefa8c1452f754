import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { lastmileLine } from '../../base/command-hint.ts';
import { advice, commandStep, suggest } from '../../common/advice.ts';
import { fittedTable, list, paragraph } from './layout.ts';

const widest = (text) => Math.max(...text.split('\n').map(({ length }) => length));

it.each([
  'spiffe://example.org/ci',
  `spiffe://example.org/${'a'.repeat(60)}`,
  `spiffe://example.org/${'long/'.repeat(60)}x`,
  `it's $(echo run) \`echo run\` \\ `.repeat(12),
])('wraps a long suggested command so that a shell still reads the same arguments: %s', (name) => {
  const text = list('Steps', [commandStep('Freeze it', lastmileLine`freeze workload ${name} --reason '…'`)]);
  expect(widest(text)).toBeLessThanOrEqual(100);
  const pasted = text.split('\n').slice(2).join('\n');
  const words = execFileSync('sh', ['-c', `lastmile() { printf '%s\\n' "$@"; }\n${pasted}`]).toString();
  expect(words).toBe(`freeze\nworkload\n${name}\n--reason\n…\n`);
});

it('moves a column that does not fit below its row, and keeps all of its text', () => {
  const id = `spiffe://example.org/${'x'.repeat(200)}`;
  const text = fittedTable(['ENTRY', 'WORKLOAD', 'DIGEST'], [['#1', id, 'f'.repeat(64)]]);
  expect(widest(text)).toBeLessThanOrEqual(100);
  expect(text).toMatch(/^ {2}ENTRY +DIGEST\n {2}#1 +f{64}\n {4}WORKLOAD:/);
  expect(text.replace(/\s/g, '')).toContain(id);
});

it('gives a long command inside a sentence its own lines, which a shell can read', () => {
  const name = `${'long/'.repeat(30)}it's \`x\``;
  const text = paragraph('  ', advice`Run ${suggest(lastmileLine`findings show ${name}`)}, then wait.`);
  const [, pasted] = /^ {2}Run\n(.*)\n {2}then wait\.\n$/s.exec(text);
  expect(widest(text)).toBeLessThanOrEqual(100);
  const words = execFileSync('sh', ['-c', `lastmile() { printf '%s\\n' "$@"; }\n${pasted}`]).toString();
  expect(words).toBe(`findings\nshow\n${name}\n`);
});
