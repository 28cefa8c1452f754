import { describe, expect, test } from 'vitest';
import { parseChecksumList } from './checksum-list.ts';

const digest = 'ab'.repeat(32);
const upper = digest.toUpperCase();
const name = 'app, "1" (x).tar.gz';
const csv = name.replaceAll('"', '""');

describe('parseChecksumList', () => {
  test.each([
    ['sha256sum', `${digest}  ${name}\n`],
    ['sha256sum --binary', `# release\n\n${digest} *${name}`],
    ['sha256 -r', `${digest} ${name}\n`],
    ['BSD sha256', `SHA256 (${name}) = ${digest}\n`],
    ['openssl dgst', `SHA2-256(${name})= ${digest}\n`],
    [
      'Format-Table',
      `\nAlgorithm   Hash   Path  \n---------   ----   ----\nSHA256      ${upper}     ${name}   \n\n`,
    ],
    ['Format-Table Hash, Path', `Hash   Path\n----   ----\n${upper} ${name}\n`],
    [
      'Format-List',
      `\nAlgorithm : SHA256\nHash      : ${upper}\nPath      : ${name.slice(0, 2)}\n            ${name.slice(2)}\n\n`,
    ],
    ['Export-Csv', `#TYPE FileHash\n"Algorithm","Hash","Path"\n"SHA256","${upper}","${csv}"\n`],
    ['ConvertTo-Json', JSON.stringify({ Algorithm: 'SHA256', Hash: upper, Path: name })],
  ])('reads the output of %s', (_tool, text) => {
    expect(parseChecksumList(text, 'SUMS')).toEqual([{ digest, name }]);
  });

  test('unescapes a name that sha256sum escaped, and keeps the backslashes of a Windows path', () => {
    const text = `\\${digest}  a\\\\b\\n\n${digest}  C:\\new\\a`;
    expect(parseChecksumList(text, 'SUMS').map((file) => file.name)).toEqual(['a\\b\n', 'C:\\new\\a']);
  });

  test.each([
    ['SHA-1', `${'a'.repeat(40)}  a`],
    ['SHA3-256', `SHA3-256 (a) = ${digest}`],
    ['a digest without a name', digest],
    ['a path that PowerShell truncated', `SHA256   ${upper}   C:\\dist\\ap...`],
  ])('refuses %s, and names the line', (_what, line) => {
    expect(() => parseChecksumList(`${digest}  a\n${line}\n`, 'SUMS')).toThrow('SUMS:2 is not');
  });
});
