import { hash } from 'node:crypto';
import { expect, it } from 'vitest';
import { binaryValue, isCiphertextAsText } from './binary-input.ts';

const BYTES = hash('sha512', 'a value', 'buffer');
const HEX = BYTES.toString('hex');
const BASE64 = BYTES.toString('base64');
const wrapped = (text, width) => text.replaceAll(new RegExp(`.{${width}}`, 'g'), '$&\n');
const read = (content) => binaryValue(Buffer.from(content), '`f`', 'signature');

const SAVED = [
  (text) => text,
  (text) => `${text}\n`,
  (text) => `${text}\n`.replaceAll('\n', '\r\n'),
  (text) => `\ufeff${text}\n`,
  (text) => Buffer.from(`\ufeff${text}\r\n`, 'utf16le'),
  (text) => Buffer.from(`\ufeff${text}\r\n`, 'utf16le').swap16(),
];

it.each([
  HEX,
  HEX.toUpperCase(),
  `0x${HEX}`,
  wrapped(HEX, 60),
  wrapped(HEX.replaceAll(/..(?!$)/g, '$&:'), 45),
  wrapped(HEX.replaceAll(/../g, ' $&'), 48),
  BASE64,
  wrapped(BASE64, 64),
  BYTES.toString('base64url'),
  `${BYTES.toString('base64url')}==`,
  `${HEX}  app.tgz`,
  `${HEX} *${'выпуск'.repeat(9)}.tgz`,
  `${HEX}  -`,
  `\\${HEX}  a\\nb`,
  `SHA2-512(app.tgz)= ${HEX}`,
  `SHA2-512(${'выпуск'.repeat(9)})= ${HEX}`,
  `SHA512 (app.tgz) = ${HEX}`,
  `HMAC-SHA2-512(stdin)= ${HEX}`,
  `(stdin)= ${HEX}`,
  `sha512:${HEX}`,
  `sha512=${HEX}`,
  `sha512-${BASE64}`,
])('decodes %j, however it was saved', (text) => {
  for (const save of SAVED) expect(read(save(text))).toEqual(BYTES);
});

it.each([
  'null',
  ' ',
  '404: Not Found',
  'the page that you asked for was not found on this server today',
  'Страница не найдена, проверьте адрес и повторите запрос',
  `{"signature":"${BASE64}"}`,
  `“${BASE64}”`,
  `-----BEGIN SIGNATURE-----\n${BASE64}\n-----END SIGNATURE-----`,
  `${BASE64}\n${BASE64}`,
  `${HEX}  a\n${HEX}  b`,
  `SHA3-512(app.tgz)= ${HEX}`,
  `0000000 ${HEX.slice(0, 32)}\n0000020 ${HEX.slice(32, 64)}`,
  HEX.slice(1),
  `O${HEX.slice(1, 64)}`,
  Buffer.from(HEX).toString('base64'),
])('names %j as text', (text) => {
  for (const save of text.startsWith('Стр') ? SAVED.slice(0, 4) : SAVED) {
    expect(() => read(save(text))).toThrow(
      expect.objectContaining({ exitCode: 2, message: expect.stringContaining('text') }),
    );
  }
});

it('names UTF-16 without a byte-order mark', () => {
  expect(() => read(Buffer.from(HEX, 'utf16le'))).toThrow('UTF-16');
});

it.each([
  Buffer.from('<html><head><title>403</title></head><body>Accès refusé</body></html>', 'latin1'),
  Buffer.from(`${HEX}  résumé.pdf`, 'latin1'),
  `${HEX}\x1a`,
  `${HEX}\0`,
  `\x1b[32m${BASE64}\x1b[0m`,
  [...HEX].map((digit) => `${digit}\0\0\0`).join(''),
])('takes no damaged text for bytes: %j', (text) => {
  expect(() => read(text)).toThrow(/text|NUL/);
});

it.each([`${HEX.slice(0, 64)}\n${HEX.slice(64)}\n`, 'lastmile-release-linux-x86_64-20270108-full'])(
  'takes %j for no digest, although it has the length of one',
  (text) => {
    expect(() => binaryValue(Buffer.from(text), 'it', 'digest')).toThrow('not one digest');
  },
);

it('takes no ciphertext for text because its key has a long name', () => {
  const ciphertext = Buffer.concat([Buffer.from(`LMc1${'team/key'.repeat(32)}`), BYTES]);
  expect(binaryValue(ciphertext, 'it', 'ciphertext')).toEqual(ciphertext);
  expect(binaryValue(Buffer.from(ciphertext.toString('base64')), 'it', 'ciphertext')).toEqual(ciphertext);
});

it('leaves binary values alone, also those that start or end like text', () => {
  const edges = ['', 'fffe', 'feff', 'efbbbf', '3078', '6162636465'].map((hex) => Buffer.from(hex, 'hex'));
  for (let seed = 0; seed < 3000; seed++) {
    const bytes = hash(seed % 2 ? 'sha256' : 'sha512', String(seed), 'buffer');
    edges[seed % 6].copy(bytes);
    if (seed % 5 === 0) bytes.write('\r\n', bytes.length - 2);
    expect(binaryValue(bytes, 'it', 'digest')).toBe(bytes);
  }
});

it('recognises the start of a ciphertext or an envelope in text', () => {
  for (const start of ['LMc1', 'lastmile-envelope-v4\n']) {
    const ciphertext = Buffer.concat([Buffer.from(start), BYTES]);
    expect(isCiphertextAsText(ciphertext)).toBe(false);
    const base64 = ciphertext.toString('base64');
    for (const text of [base64, `vault:v1:${base64}`, `\\x${ciphertext.toString('hex')}`]) {
      for (const save of SAVED) expect(isCiphertextAsText(Buffer.from(save(text)))).toBe(true);
    }
  }
  expect(isCiphertextAsText(Buffer.from(BASE64))).toBe(false);
});
