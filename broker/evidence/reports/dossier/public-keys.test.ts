import { ECDH, generateKeyPairSync, hash } from 'node:crypto';
import { expect, it } from 'vitest';
import { keysInEntries, keysInFacts, versionsInEntries } from './public-keys.ts';

const proof = (second, version, detail, more = {}) => ({
  kind: 'key-proof',
  operation: 'prove',
  decision: 'allow',
  key: 'k',
  version,
  time: `2027-01-01T00:00:0${second}.000Z`,
  detail: { token: 'a', ...detail },
  ...more,
});
const WITHDRAWAL = { operation: 'record-public-key', decision: 'deny' };
const digests = (...entries) => keysInEntries(entries).map(({ serial, sha256 }) => `${serial} ${sha256}`);
const numbers = (...entries) => versionsInEntries(entries).map(({ version }) => version);

it('a failed self-test binds nothing', () => {
  expect(digests(proof(1, 1, { publicKeySha256: 'aa' }, { decision: 'deny' }))).toEqual([]);
});

it('a withdrawal removes only the earlier bindings of its public key', () => {
  const failed = [proof(1, 1, { publicKeySha256: 'aa' }), proof(2, 1, { publicKeySha256: 'aa' }, WITHDRAWAL)];
  expect(digests(...failed, proof(0, 1, { publicKeySha256: 'bb' }))).toEqual(['a bb']);
  expect(digests(...failed, proof(3, 1, { publicKeySha256: 'aa' }))).toEqual(['a aa']);
  expect(numbers(...failed)).toEqual([]);
});

it('a token that passed a test without a digest has an unknown key, until another entry names it', () => {
  const old = [proof(1, 1, {}), proof(1, 1, { token: 'b' })];
  expect(digests(...old, proof(2, 1, { publicKeySha256: 'aa' }))).toEqual(['a aa', 'b unknown']);
});

it("takes a token's custody from any of its self-tests", () => {
  const recorded = proof(2, 1, { publicKeySha256: 'aa' }, { operation: 'record-public-key' });
  expect(keysInEntries([proof(1, 1, { custody: 'software' }), recorded])).toMatchObject([
    { isOnSoftware: true },
  ]);
});

it('counts the versions whose receipts were left out, and those that only their creation shows', () => {
  const created = {
    kind: 'method',
    decision: 'allow',
    performed: 'yes',
    key: 'k',
    detail: { settings: { version: 4 } },
  };
  const third = proof(1, 3, { publicKeySha256: 'aa' });
  expect(numbers(third)).toEqual([1, 2, 3]);
  expect(numbers(third, created)).toEqual([1, 2, 3, 4]);
  expect(numbers(third, { ...created, performed: 'no', reason: 'APPROVAL_REQUIRED' })).toEqual([1, 2, 3]);
});

it('gives a compressed point the digest of its uncompressed form', () => {
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const der = publicKey.export({ type: 'spki', format: 'der' });
  const point = ECDH.convertKey(der.subarray(-65), 'prime256v1', undefined, undefined, 'compressed');
  const compressed = Buffer.concat([
    Buffer.from('3039301306072a8648ce3d020106082a8648ce3d030107032200', 'hex'),
    point,
  ]);
  const publicKeyPem = `-----BEGIN PUBLIC KEY-----\n${compressed.toString('base64')}\n-----END PUBLIC KEY-----\n`;
  const versions = [{ version: 1, replicas: [{ serial: 'a', publicKeyPem }] }];
  expect(keysInFacts({ key: 'k', versions, loggedKeys: [], softwareTests: [] })).toMatchObject([
    { sha256: hash('sha256', der) },
  ]);
});

it('keeps a public key that only the log has, and marks the token that reported software custody', () => {
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const replicas = [{ serial: 'a', publicKeyPem: publicKey.export({ type: 'spki', format: 'pem' }) }];
  const held = keysInFacts({
    key: 'k',
    versions: [{ version: 1, replicas }],
    loggedKeys: [{ version: 1, serial: 'b', sha256: 'bb' }],
    softwareTests: [{ serial: 'b' }],
  });
  expect(held).toMatchObject([
    { serial: 'a', isLogged: false, isOnSoftware: false },
    { serial: 'b', sha256: 'bb', isOnSoftware: true },
  ]);
});
