import { X509Certificate } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { SvidIssuer } from '../../../../test/fakes/identity/svid-files.ts';
import { readCertificates } from './certificates.ts';

const pem = `${(await SvidIssuer.create()).certificate}\n`;
const { raw } = new X509Certificate(pem);

async function read(name, content) {
  const folder = mkdtempSync(join(tmpdir(), 'lastmile-certificates-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, name), content);
  const warnings = [];
  const certificates = await readCertificates(folder, (message) => warnings.push(message));
  return { found: certificates.map((certificate) => certificate.raw), warnings };
}

test.each([
  ['utf-16.cer', Buffer.from(`\ufeff${pem.replaceAll('\n', '\r\n')}`, 'utf16le'), 1],
  ['one-line.pem', pem.replaceAll('\n', ' '), 1],
  ['second-is-indented.pem', pem + pem.replace(/^/gm, '  '), 2],
  ['base64.cer', `${raw.toString('base64')}\r\n`, 1],
  ['leaf.cert', pem, 1],
])('reads every certificate in the file %s without warnings', async (name, content, count) => {
  expect(await read(name, content)).toEqual({ found: Array(count).fill(raw), warnings: [] });
});

test('says how to convert a PKCS#7 file', async () => {
  expect(await read('chain.p7b', raw)).toEqual({
    found: [],
    warnings: [expect.stringContaining('openssl pkcs7 -print_certs')],
  });
});
