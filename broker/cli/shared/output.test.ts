import { expect, it } from 'vitest';
import { json } from './output.ts';

it('JSON has nothing that a terminal obeys or hides, and reads back the same', () => {
  const claims = { 'name\u{202e}': '\u{9b}2J \u{1b}[0m \\\u{7f} \u{e0041} \n é' };
  expect(json(claims)).toMatch(/^[\n -~é]+$/);
  expect(JSON.parse(json(claims))).toEqual(claims);
});
