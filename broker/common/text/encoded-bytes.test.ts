import { hash } from 'node:crypto';
import { expect, it } from 'vitest';
import { fromBase64, fromHex, isSurelyText } from './encoded-bytes.ts';

it.each([
  hash('md5', 'a'),
  hash('sha256', 'a'),
  hash('sha384', 'a', 'base64'),
  `${hash('sha256', 'a', 'base64')}\n`,
  `\ufeff${hash('sha256', 'a', 'base64')}\n`,
  `sha256=${hash('sha256', 'a')}`,
  `${hash('sha1', 'a')}  a.json`,
  'Error: couldn’t fetch the digest of the release from the store',
  Buffer.from(`\ufeff${hash('sha256', 'a')}`, 'utf16le'),
])('%j is surely text', (text) => {
  expect(isSurelyText(Buffer.from(text))).toBe(true);
});

it('takes no digest for text, not even a short one of printable bytes', () => {
  const digests = Array.from({ length: 5000 }, (_, seed) => hash('sha256', String(seed), 'buffer'));
  expect([...digests, Buffer.alloc(32), Buffer.from('a!'.repeat(16))].filter(isSurelyText)).toEqual([]);
});

it('skips no invalid character', () => {
  expect(['QQ==', 'QQ', '-_8', '+/8='].map((text) => fromBase64(text)?.toString('hex'))).toEqual([
    '41',
    '41',
    'fbff',
    'fbff',
  ]);
  expect(['Q', 'QQ=', 'Q*Q', '-/8', 'QQ==QQ=='].map(fromBase64).filter(Boolean)).toEqual([]);
  expect(['abc', 'abzz'].map(fromHex).filter(Boolean)).toEqual([]);
});
