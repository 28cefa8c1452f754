import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { escapeHidden, quoteLines, wrapForTerminal } from './display-text.ts';

const everyCharacter = function* (): Generator<string> {
  for (let code = 0; code <= 0x10ffff; code++) yield String.fromCodePoint(code);
};

describe('display of untrusted text', () => {
  test('escapes every invisible or space-like character', () => {
    const hidden = /[\p{Default_Ignorable_Code_Point}\p{White_Space}\p{Cc}\p{Cf}\p{Co}\p{Cn}\u2800]/u;
    const passed: string[] = [];
    for (const character of everyCharacter()) {
      if (character === ' ' || !hidden.test(character)) continue;
      if (escapeHidden(`a${character}b`) !== `a\\u{${character.codePointAt(0)!.toString(16)}}b`)
        passed.push(character);
    }
    expect(passed).toEqual([]);
  });

  test('leaves visible characters unchanged', () => {
    const text = 'Zahlung über 100 € an 株式会社, naïve — “ok” 🙂 {"a": [1]}';
    expect(escapeHidden(text)).toBe(text);
    expect(escapeHidden('a\n\tb\u200b', '\n\t')).toBe('a\n\tb\\u{200b}');
  });

  test('wraps at 80 columns and prefixes every line', async () => {
    const line = fc.string({ unit: 'binary', maxLength: 400 });
    await fc.assert(
      fc.property(line, (text) => {
        const lines = quoteLines(text);
        for (const one of lines) {
          expect(one).toMatch(/^ {2}\|[ >]/);
          expect(
            [...one].reduce((sum, character) => sum + (character < '\u007f' ? 1 : 2), 0),
          ).toBeLessThanOrEqual(80);
        }
        const joined = lines
          .map((one) => (one.startsWith('  |>') ? one.slice(4) : `\n${one.slice(4)}`))
          .join('');
        expect(joined).toBe(`\n${escapeHidden(text, '\n')}`);
      }),
    );
  });

  test("wraps long text and prefixes every line with a quote marker, so that it cannot pass for the program's own output", () => {
    const text = `pay 1${' '.repeat(75)}how often:  once`;
    expect(quoteLines(text)).toEqual([`  | pay 1${' '.repeat(71)}`, '  |>    how often:  once']);
    expect(wrapForTerminal('x'.repeat(150), 12).map(({ length }) => length)).toEqual([68, 68, 14]);
  });
});
