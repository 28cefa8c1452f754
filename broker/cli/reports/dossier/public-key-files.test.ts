import { hash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { certify, party, pem } from '../../../../test/fakes/key-attestation.ts';
import { readPublicKeyDigests } from './public-key-files.ts';

const directory = mkdtempSync(join(tmpdir(), 'public-keys-'));
afterAll(() => rmSync(directory, { recursive: true }));

const [ec, rsa, ca] = await Promise.all([party('EC'), party('RSA', 'rsa'), party('CA')]);
const spki = ({ publicKey }, format = 'pem') => publicKey.export({ type: 'spki', format });
const jwk = ({ publicKey }) => publicKey.export({ format: 'jwk' });

function read(content) {
  writeFileSync(join(directory, 'file'), content);
  return readPublicKeyDigests({ cwd: directory }, join(directory, 'file'));
}

function sshLine(key) {
  const [x, y] = ['x', 'y'].map((name) => Buffer.from(jwk(key)[name], 'base64url'));
  const fields = [
    Buffer.from('ecdsa-sha2-nistp384'),
    Buffer.from('nistp384'),
    Buffer.concat([Buffer.of(4), x, y]),
  ];
  const blob = Buffer.concat(fields.flatMap((field) => [Buffer.of(0, 0, 0, field.length), field]));
  return `ecdsa-sha2-nistp384 ${blob.toString('base64')} comment\n`;
}

it.each([
  ['PEM keys', spki(ec) + spki(rsa), [ec, rsa]],
  ['a DER key', spki(ec, 'der'), [ec]],
  ['a PKCS#1 key', rsa.publicKey.export({ type: 'pkcs1', format: 'pem' }), [rsa]],
  ['a DER certificate', certify(ec, ca), [ec]],
  ["a CA's own certificate", pem(certify(ca, ca)), [ca]],
  ['certificates with their CA', [ca, ec, rsa].map((one) => pem(certify(one, ca))).join(''), [ec, rsa]],
  ['a JWK', JSON.stringify(jwk(ec)), [ec]],
  [
    'a JWKS in UTF-16',
    Buffer.from(`\ufeff${JSON.stringify({ keys: [jwk(ec), jwk(rsa)] })}`, 'utf16le'),
    [ec, rsa],
  ],
  ['OpenSSH lines', `# CAs\n${sshLine(ec)}\n${sshLine(ca)}`, [ec, ca]],
])('reads %s', async (_, content, keys) => {
  expect(await read(content)).toEqual(keys.map((key) => hash('sha256', spki(key, 'der'))));
});

it.each([
  ['an empty file', '', 'it has none'],
  ['an empty JWKS', '{"keys":[]}', 'it has none'],
  ['a JWKS with one unreadable key', JSON.stringify({ keys: [jwk(ec), { kty: 'EC' }] }), 'a JWK is damaged'],
  ['a damaged block after a key', spki(ec) + pem(Buffer.of(1), 'PUBLIC KEY'), 'PUBLIC KEY block is damaged'],
  ['a block that is cut off', spki(ec) + spki(rsa).slice(0, 90), 'cut off'],
  ['a private key', ec.privateKey.export({ type: 'pkcs8', format: 'pem' }), 'a private key'],
  ['a private JWK', JSON.stringify(ec.privateKey.export({ format: 'jwk' })), 'a private key'],
  ['an OpenSSH line after PEM', spki(rsa) + sshLine(ec), 'mixes PEM'],
  ['a JWK after PEM', spki(rsa) + JSON.stringify(jwk(ec)), 'mixes PEM'],
  ['other text', 'hello', 'no supported format'],
])('refuses %s with exit code 2', async (_, content, problem) => {
  await expect(read(content)).rejects.toMatchObject({
    exitCode: 2,
    message: expect.stringContaining(problem),
  });
});
