// @module-tag heavy

import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { Failure } from '../../common/errors/failure.ts';
import { parseStrictJson } from './strict-json.ts';

const parse = (text: string | Uint8Array, integers = true): unknown =>
  parseStrictJson(typeof text === 'string' ? Buffer.from(text) : text, {
    what: 'claims',
    maxDepth: 8,
    integers,
  });

function refusal(text: string | Uint8Array, integers = true): string {
  try {
    parse(text, integers);
  } catch (error) {
    if (error instanceof Failure && error.reason === 'REQUEST_INVALID') return error.message;
    throw error;
  }
  throw new Error('it was taken');
}

describe('strict JSON', () => {
  test('parses JSON.stringify output to the same value as JSON.parse', async () => {
    await fc.assert(
      fc.property(fc.json({ maxDepth: 5, noUnicodeString: false }), (text) => {
        fc.pre(!text.includes('__proto__'));
        expect(parse(JSON.stringify(JSON.parse(text)), false)).toEqual(normal(JSON.parse(text)));
      }),
    );
  });

  test('never accepts input that JSON.parse rejects', async () => {
    await fc.assert(
      fc.property(
        fc.string({ unit: fc.constantFrom(...'{}[]:,"\\u0123e+-. ntrue\n\u0001'), maxLength: 40 }),
        (text) => {
          let value: unknown;
          try {
            value = parse(text, false);
          } catch (error) {
            expect(error).toBeInstanceOf(Failure);
            return;
          }
          expect(normal(JSON.parse(text))).toEqual(value);
        },
      ),
      { numRuns: 2000 },
    );
  });

  test('deep-freezes the result', () => {
    const value = parse('{"a":[{"b":1}]}') as { a: [object] };
    expect([value, value.a, value.a[0]].every(Object.isFrozen)).toBe(true);
  });

  test.each([
    ['a duplicate member', '{"sub":"a","sub":"b"}', 'duplicate member name'],
    ['a duplicate member with an escaped name', '{"sub":"a","\\u0073ub":"b"}', 'duplicate member name'],
    ['a nested duplicate member', '[{"x":{"y":1,"y":1}}]', 'duplicate member name'],
    ['`__proto__`', '{"__proto__":{"admin":true}}', '`__proto__` cannot be'],
    ['two values', '{} {}', 'unexpected data after the value'],
    ['a trailing comma', '{"a":1,}', 'it has a comma before a closing bracket'],
    ['a comment', '{/* */}', 'a comment'],
    ['curly quotes', '{\n“a”: 1}', 'line 2 has a curly quote (U+201C)'],
    ['a no-break space', '{"a":\u00a01}', 'space (U+00A0)'],
    ['a lone surrogate', '["\\ud800"]', 'a lone surrogate'],
    ['a raw control character', '["\u0000"]', 'not a string'],
    ['excessive nesting', '[[[[[[[[[0]]]]]]]]]', 'nested too deeply'],
    ['a fraction', '[1.5]', 'not an integer'],
    ['more than 2^53', '[9007199254740993]', 'not an integer'],
    ['infinity', '[1e999]', 'not an integer'],
    ['a leading zero', '[01]', 'unterminated array'],
    ['a byte order mark', '\ufeff{}', 'a byte-order mark: save it'],
    ['UTF-16LE', Buffer.from('\ufeff{}', 'utf16le'), 'not UTF-8'],
    ['UTF-16BE', Buffer.from('\ufeff{}', 'utf16le').swap16(), 'not UTF-8'],
    ['UTF-16 without a mark', Buffer.from('{}', 'utf16le'), 'as in UTF-16'],
    ['UTF-32', Buffer.from('fffe000031000000', 'hex'), 'not UTF-8'],
    ['empty input', '', 'not a JSON value'],
  ])('refuses %s', (_, text, problem) => {
    expect(refusal(text)).toContain(problem);
  });

  test('rejects invalid UTF-8', () => {
    expect(refusal(Uint8Array.of(0x22, 0xc0, 0xaf, 0x22))).toContain('claims: not UTF-8');
  });

  test('accepts fractions when enabled, but rejects infinity', () => {
    expect(parse('[1.5]', false)).toEqual([1.5]);
    expect(refusal('[1e999]', false)).toContain('too large');
  });

  test('reads minus zero as zero', () => {
    expect(Object.is((parse('[-0]') as number[])[0], 0)).toBe(true);
  });

  test('does not leak the input in error messages', () => {
    expect(refusal('{"secret-claim":"secret-value" x')).not.toContain('secret');
  });
});

/** Normalises -0 to 0. */
function normal(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value)) as unknown;
}
