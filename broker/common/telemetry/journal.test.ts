import { fstatSync } from 'node:fs';
import { expect, it } from 'vitest';
import { isStderrJournal, withPriority } from './journal.ts';

it('standard error is the journal only if JOURNAL_STREAM names that very stream', () => {
  const { dev, ino } = fstatSync(2, { bigint: true });
  const streams = [`${dev}:${ino}`, `${dev}:${ino + 1n}`, '', undefined];
  const found = streams.map((JOURNAL_STREAM) => isStderrJournal({ JOURNAL_STREAM }));
  expect(found).toEqual([true, false, false, false]);
});

it('text cannot forge a priority, wherever the journal splits it', () => {
  expect(withPriority('error', 'a\n<0>b\0<1>c\n')).toBe('<3>a\n<3>\\u003c0>b\0\\u003c1>c\n');
});

it('a JSON line keeps its value', () => {
  const value = { why: '<0> \\<7>\n<b>' };
  const line = withPriority('warn', `${JSON.stringify(value)}\n`);
  expect(line.match(/<\d>/g)).toEqual(['<4>']);
  expect(JSON.parse(line.slice(3))).toEqual(value);
});
