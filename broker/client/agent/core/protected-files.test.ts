import { createHash, generateKeyPairSync, sign } from 'node:crypto';
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { holdsPrivateKey } from './protected-files.ts';

const folder = mkdtempSync(join(tmpdir(), 'lastmile-protected-'));
afterAll(() => rmSync(folder, { recursive: true }));
const file = join(folder, 'file');

function isKey(content) {
  writeFileSync(file, content);
  return holdsPrivateKey(file);
}

const PAIRS = {
  pkcs1: generateKeyPairSync('rsa', { modulusLength: 2048 }),
  sec1: generateKeyPairSync('ec', { namedCurve: 'P-256' }),
  pkcs8: generateKeyPairSync('ed25519'),
};
const PEM = PAIRS.sec1.privateKey.export({ type: 'pkcs8', format: 'pem' });
const PUBLIC_PEM = PAIRS.sec1.publicKey.export({ type: 'spki', format: 'pem' });
const hex = (text) => Buffer.from(text, 'hex');

it.each(Object.entries(PAIRS))('tells private keys from public keys, in %s, PKCS#8 and JWK', (type, pair) => {
  const encrypted = { type: 'pkcs8', cipher: 'aes-256-cbc', passphrase: 'secret' };
  for (const format of ['pem', 'der']) {
    for (const form of [{ type }, { type: 'pkcs8' }, encrypted]) {
      expect(isKey(pair.privateKey.export({ ...form, format })), `${form.type} ${format}`).toBe(true);
    }
    expect(isKey(pair.publicKey.export({ type: 'spki', format }))).toBe(false);
  }
  const keySet = (key) => JSON.stringify({ keys: [key.export({ format: 'jwk' })] }, null, 2);
  expect([isKey(keySet(pair.privateKey)), isKey(keySet(pair.publicKey))]).toEqual([true, false]);
});

it.each([
  ['after a bundle', PUBLIC_PEM.repeat(2000) + PEM],
  ['in UTF-16', Buffer.from(`\ufeff${PEM}`, 'utf16le')],
  ['inside JSON', JSON.stringify({ private_key: PEM })],
  ['of OpenSSH', PEM.replaceAll('PRIVATE', 'OPENSSH PRIVATE')],
  ['of SSH2', '---- BEGIN SSH2 ENCRYPTED PRIVATE KEY ----\n'],
  ['of PuTTY', 'PuTTY-User-Key-File-3: ssh-ed25519\n'],
  ['of age', '# created: today\nAGE-SECRET-KEY-1QQQ\n'],
  ['of gpg-agent', 'Created: 20260101T000000\nKey: (protected-private-key (rsa (n #00'],
  ['in OpenPGP armor', PEM.replaceAll('PRIVATE KEY', 'PGP PRIVATE KEY BLOCK')],
  ['in OpenPGP, with RSA', hex('9505580467000000010c00c1')],
  ['in OpenPGP, with Ed25519', hex('9458046700000016092b06010401da470f01')],
  ['in OpenPGP version 6', hex('c54b0663877fe31b00000020f94d')],
  ['in PKCS#12', hex('308209a20201033082095806092a864886f70d010701')],
  ['in PKCS#12 with BER', hex('3080020103308006092a864886f70d010701')],
  ['in JKS', hex('feedfeed00000002')],
])('recognizes a key %s', (_form, content) => {
  expect(isKey(content)).toBe(true);
});

it('reads only the start of a huge file', () => {
  for (const [content, expected] of [
    [PEM, true],
    [PUBLIC_PEM, false],
  ]) {
    writeFileSync(file, content);
    truncateSync(file, 2 ** 33);
    expect(holdsPrivateKey(file)).toBe(expected);
  }
});

it('does not take signatures, random bytes, an OpenPGP certificate or an archive for a key', () => {
  const seeds = Array.from({ length: 100 }, (_, seed) => String(seed));
  const random = seeds.map((seed) => createHash('shake256', { outputLength: 256 }).update(seed).digest());
  const others = [
    ...['30', '94', '95', 'c5'].flatMap((tag) => random.map((bytes) => Buffer.concat([hex(tag), bytes]))),
    sign('sha256', Buffer.from('release'), PAIRS.sec1.privateKey),
    hex('99018d0467000000010c00c1'),
    `site/key.pem\0\0\0\0${PEM}`,
  ];
  expect(others.filter(isKey)).toEqual([]);
});
