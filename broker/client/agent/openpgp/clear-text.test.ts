import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { ClearText, canonicalText } from './clear-text.ts';

const HEADER = '-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA256\n\n';

function clearSigned(latin1, chunkBytes = 1 << 20) {
  const bytes = Buffer.from(latin1, 'latin1');
  const content = createHash('sha256');
  const text = new ClearText('SHA256', content);
  for (let at = 0; at < bytes.length; at += chunkBytes) text.update(bytes.subarray(at, at + chunkBytes));
  text.end();
  return { output: text.signedWith(Buffer.from('BLOCK')).toString('latin1'), digest: content.digest('hex') };
}

const digestOf = (bytes) => createHash('sha256').update(bytes).digest('hex');

test.each([
  ['', '', '\n'],
  ['\n\n', '\r\n', '\n\n'],
  ['a \t\r\n-b\nFrom \xe9\n ', 'a\r\n-b\r\nFrom \xe9\r\n', 'a\n- -b\n- From \xe9\n\n'],
])('clear-signs %j', (input, signed, shown) => {
  expect(canonicalText(input).toString('latin1')).toBe(signed);
  expect(clearSigned(input)).toEqual({
    output: `${HEADER}${shown}BLOCK`,
    digest: digestOf(canonicalText(input)),
  });
});

test('signs and writes the same text wherever the chunks end', () => {
  const texts = fc.string({ unit: fc.constantFrom('a', '-', 'From ', ' ', '\t', '\n', '\r\n', '\xa0') });
  const property = fc.property(texts, fc.integer({ min: 1, max: 5 }), (text, chunkBytes) => {
    const { output } = clearSigned(text);
    expect(clearSigned(text, chunkBytes)).toEqual({ output, digest: digestOf(canonicalText(text)) });
  });
  return fc.assert(property, { seed: 1, numRuns: 300 });
});

test('clear-signs a text of many blocks, and a line whose blanks span blocks', () => {
  const text = `${'- a\n'.repeat(30_001)}b${' '.repeat(100_000)}\n`;
  const output = `${HEADER}${'- - a\n'.repeat(30_001)}b\nBLOCK`;
  expect(clearSigned(text)).toEqual({ output, digest: digestOf(canonicalText(text)) });
});

test('refuses to clear-sign text with a NUL, a bare carriage return or an overlong line', () => {
  for (const line of ['a\0', 'a\rb', 'a'.repeat(20_000)]) {
    expect(() => clearSigned(`ok\n${line}`)).toThrow('line 2');
    expect(() => clearSigned(`ok\nok\n${line}\n`, 2)).toThrow('line 3');
  }
});

test('refuses to clear-sign more than 64 MiB', () => {
  expect(() => clearSigned(' '.repeat((64 << 20) + 1))).toThrow('over 64 MiB');
});
