import { expect, it } from 'vitest';
import { csvRecord, json } from './output.ts';

it('JSON has nothing that a terminal obeys or hides, and reads back the same', () => {
  const claims = { 'name\u{202e}': '\u{9b}2J \u{1b}[0m \\\u{7f} \u{e0041} \n é' };
  expect(json(claims)).toMatch(/^[\n -~é]+$/);
  expect(JSON.parse(json(claims))).toEqual(claims);
});

it('a CSV record is one line, and no cell of it is a formula', () => {
  expect(csvRecord([-1, 'a,"b"', '=1+1', ' @x', 'a;-2', 'a-b', '\t=1\n'])).toBe(
    `-1,"a,""b""",'=1+1,' @x,"a;'-2",a-b,\\u{9}=1\\u{a}\r\n`,
  );
});
