import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { jsonMistake, withYamlMistake } from './pasted.ts';

it.each([
  ['{“secret”: 1}', 'it has a curly quote (U+201C)'],
  ['{"secret”: "b"}', 'a curly quote (U+201D)'],
  ['{"a": "secret”}', 'a curly quote (U+201D)'],
  ['{\n\u00a0"secret": 1}', 'line 2 has a non-breaking or other special space (U+00A0)'],
  ['{"secret":\u200b1}', 'U+200B'],
  ['{"secret"：1}', 'the character U+FF1A outside a string'],
  ['{"a": "“secret”",\n"b": [1,\n]}', 'line 2 has a comma before a closing bracket'],
  ['{"a": "//", // secret\n}', 'a comment'],
  ["{'secret': 1}", 'a single quote'],
  ['{secret: 1}', 'a word without double quotes'],
  ['{"secret": True}', 'a word without double quotes'],
  ['```json\n{}\n```', 'Markdown'],
  ['{"secret": 1, ...}', 'an ellipsis'],
  ['{"a": "sec\nret"}', 'does not end on its line'],
  ['{\\"secret\\": 1}', 'escaped for another language'],
])('names the mistake in %j without quoting it', (text, cause) => {
  expect(jsonMistake(text)).toContain(cause);
  expect(jsonMistake(text)).not.toContain('secret');
});

it('finds no mistake in valid JSON', async () => {
  await fc.assert(
    fc.property(fc.jsonValue({ stringUnit: 'binary' }), (value) => {
      expect(jsonMistake(JSON.stringify(value, undefined, 1))).toBeUndefined();
    }),
  );
});

it('adds a typographic cause to a refusal of YAML, if there is one', () => {
  expect(withYamlMistake('no', 'a:\u00a0b')).toMatch(/^no; it has .*U\+00A0/);
  expect(withYamlMistake('no', 'a: b')).toBe('no');
});
