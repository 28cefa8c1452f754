import { createPublicKey, generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { request } from 'node:http';
import { json } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { serveHere } from '../../../../test/fakes/agent/agent.ts';
import { TRANSIT } from './service.ts';

const ec = () => generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' });
const [OLD, ACTIVE, NEXT] = [ec(), ec(), ec()];
const ED = generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' });
const ML_DSA = { kty: 'AKP', alg: 'ML-DSA-44', pub: '-_8' };
const ML_DSA_PEM = '-----BEGIN PUBLIC KEY-----\nMAoG\nCCqG\n-----END PUBLIC KEY-----\n';
const pem = (jwk) =>
  jwk === ML_DSA
    ? ML_DSA_PEM
    : createPublicKey({ key: jwk, format: 'jwk' }).export({ type: 'spki', format: 'pem' });
const der = (jwk) =>
  createPublicKey({ key: jwk, format: 'jwk' }).export({ type: 'spki', format: 'der' }).toString('base64');
const KEYS = {
  'a/ec': ['ES256', ['compromised'], ['deactivated', OLD], ['active', ACTIVE], ['pre-activation', NEXT]],
  'pool/7': ['ES256', ['active', OLD]],
  pairs: ['ES256', ['deactivated', OLD, NEXT], ['active', ACTIVE]],
  prepared: ['ES256', ['pre-activation', NEXT]],
  gone: ['ES256', ['destroyed']],
  ed: ['Ed25519', ['active', ED]],
  pq: ['ML-DSA-44', ['active', ML_DSA]],
  secret: ['A256GCM', ['active']],
};

function watched(key) {
  const [algorithm, ...versions] = KEYS[key];
  return {
    key,
    purpose: key === 'secret' ? 'encrypt' : 'sign',
    versions: versions.map(([state, ...jwks], at) => ({
      version: at + 1,
      state,
      algorithms: [algorithm],
      jwks,
    })),
  };
}

async function get(path, method = 'GET') {
  const client = {
    watchKeys: ({ keys: [key] }) => [{ keys: key in KEYS ? [watched(key)] : [] }],
    getPublicKey: async ({ key, version }) => ({ pem: pem(watched(key).versions[version - 1].jwks[0]) }),
  };
  const { socket, stop } = await serveHere(TRANSIT, client, ['--alias', 'short=a/ec']);
  onTestFinished(stop);
  const sent = request({ socketPath: socket, path: `/v1/transit/export/${path}`, method });
  const [response] = await once(sent.end(), 'response');
  return { status: response.statusCode, ...(await json(response)) };
}

it('names the key and its type, also under an alias', async () => {
  const { data } = await get('public-key/short/3?format=der');
  expect(data).toEqual({ name: 'a/ec', type: 'ecdsa-p256', keys: { 3: der(ACTIVE) } });
});

it.each([
  ['a/ec', { 2: pem(OLD), 3: pem(ACTIVE), 4: pem(NEXT) }],
  ['a/ec/latest?format=', { 3: pem(ACTIVE) }],
  ['a/ec/v2?format=pem', { 2: pem(OLD) }],
  ['pool/7/1', { 1: pem(OLD) }],
  ['pool%2F7', { 1: pem(OLD) }],
  ['pairs/2', { 2: pem(ACTIVE) }],
  ['ed', { 1: Buffer.from(ED.x, 'base64url').toString('base64') }],
  ['ed?format=der', { 1: der(ED) }],
  ['ed?format=pem', { 1: pem(ED) }],
  ['pq?format=raw', { 1: '+/8=' }],
  ['pq?format=der', { 1: 'MAoGCCqG' }],
])('exports public-key/%s', async (path, keys) => {
  expect((await get(`public-key/${path}`)).data.keys).toEqual(keys);
});

it.each([
  ['public-key/pairs/1', 400, 'pairs@1 has 2 key pairs'],
  ['public-key/pairs', 400, 'pairs@1 has 2 key pairs'],
  ['public-key/a/ec/1', 400, 'a/ec@1 is compromised'],
  ['public-key/a/ec/0', 400, 'a/ec has no version 0'],
  ['public-key/a/ec/9', 400, 'a/ec has no version 9'],
  ['public-key/prepared/latest', 400, 'no active version'],
  ['public-key/gone', 400, 'no version whose public key'],
  ['public-key/secret/1', 400, 'has no public key'],
  ['public-key/a/ec/3?format=raw', 400, 'use der or pem'],
  ['public-key/a/ec/3?format=jwk', 400, 'must be one of'],
  ['public-key/a/ec?version=3', 400, '`version` is not supported'],
  ['public-key/unknown/1', 403, 'does not exist'],
  ['public-key/a/ec/3', 405, 'use GET', 'POST'],
  ...['signing-key', 'encryption-key', 'hmac-key', 'certificate-chain'].map((kind) => [
    `${kind}/a/ec/3?format=der`,
    404,
    'only public keys',
  ]),
])('refuses %s with HTTP %i', async (path, status, message, method) => {
  expect(await get(path, method)).toEqual(
    expect.objectContaining({ status, errors: [expect.stringContaining(message)] }),
  );
});
