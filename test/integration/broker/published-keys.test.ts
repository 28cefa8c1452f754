import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createRemoteJWKSet, decodeJwt, jwtVerify } from 'jose';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import { operator, workload } from '../../fakes/instance/instance-clients.ts';
import { startPublishingInstance, trustInstance } from '../../fakes/instance/publishing-instance.ts';
import { until } from '../../fault/broker/harness.ts';

let instance: Awaited<ReturnType<typeof startPublishingInstance>>;
let client: LastmileClient;
let trustAsUsual: () => void;

beforeAll(async () => {
  instance = await startPublishingInstance();
  trustAsUsual = trustInstance(instance.directory);
  client = await workload(instance, 'payments');
});
afterAll(async () => {
  trustAsUsual?.();
  await client?.close();
  await instance?.stop();
});

async function get<T>(path: string): Promise<T> {
  const response = await fetch(`${instance.origin}${path}`);
  if (response.status !== 200) throw new Error(`${path}: ${response.status}`);
  return (await response.json()) as T;
}

const keysAt = async (path: string): Promise<readonly Record<string, unknown>[]> =>
  (await get<{ keys: readonly Record<string, unknown>[] }>(path)).keys;

async function mint(key: string, algorithm = ''): Promise<string> {
  const claims = { iss: `${instance.origin}/payments`, aud: 'https://bank.example' };
  const { jwt } = await client.signJwt({ key, algorithm, claims, lifetimeSeconds: 60 });
  return jwt;
}

test('jose discovers the keys from the issuer URL and verifies their JWTs', async () => {
  const issuer = `${instance.origin}/payments`;
  const found = await get<Record<string, unknown>>('/payments/.well-known/openid-configuration');
  expect(found).toEqual({
    issuer,
    jwks_uri: `${issuer}/jwks.json`,
    response_types_supported: ['id_token'],
    subject_types_supported: ['public'],
    id_token_signing_alg_values_supported: ['ES256', 'Ed25519', 'EdDSA', 'RS256'],
  });
  const verifier = createRemoteJWKSet(new URL(String(found['jwks_uri'])));
  const expected = { issuer, audience: 'https://bank.example' };
  for (const key of ['minted/es256', 'minted/rs256'])
    expect((await jwtVerify(await mint(key), verifier, expected)).payload.iss).toBe(issuer);
  // Each token has its own Ed25519 key. Alternate the algorithm's old and new names.
  const kids = new Set<unknown>();
  for (let i = 0; i < 12; i++) {
    const { protectedHeader } = await jwtVerify(
      await mint('minted/ed25519', i % 2 === 0 ? 'EdDSA' : 'Ed25519'),
      verifier,
      expected,
    );
    kids.add(protectedHeader.kid);
  }
  expect(await keysAt('/payments/jwks.json')).toHaveLength(4);
  expect((await keysAt('/payments/jwks.json')).map(({ kid }) => kid)).toEqual(
    expect.arrayContaining([...kids]),
  );
  for (const key of await keysAt('/payments/jwks.json')) {
    expect(key).toMatchObject({ use: 'sig', kid: expect.stringMatching(/^[\w-]{43}$/) });
    expect(Object.keys(key)).not.toContain('d');
  }
});

test("the published key-status.jwt is signed by the audit log's key, and its sequence number is the index of its audit entry", async () => {
  const verifier = createRemoteJWKSet(new URL(`${instance.origin}/jwks.json`));
  const list = async () => {
    const response = await fetch(`${instance.origin}/key-status.jwt`);
    expect([response.status, response.headers.get('content-type')]).toEqual([200, 'application/jwt']);
    return (
      await jwtVerify(await response.text(), verifier, { typ: 'key-status+jwt', issuer: instance.origin })
    ).payload;
  };
  await until('four keys are listed', async () => ((await list())['keys'] as unknown[]).length === 4);
  const before = await list();
  expect(before['keys']).toEqual(
    expect.arrayContaining([
      { kid: expect.any(String), alg: 'ES256', status: 'active', since: expect.any(Number) },
    ]),
  );
  expect(JSON.stringify(before)).not.toContain('minted');
  await using admin = await operator(instance);
  await admin.admin('CreateKey', { key: 'minted/next', purpose: 'sign', algorithms: ['ES384'] });
  await until('five keys are listed', async () => ((await list())['keys'] as unknown[]).length === 5);
  expect((await list())['number']).toBeGreaterThan(Number(before['number']));
  const entry = await runLastmile([
    'audit',
    'show',
    String(before['number']),
    '--instance',
    instance.directory,
    '--as',
    'auditor',
  ]);
  expect(entry).toContain('log.key-status');
});

test('`status` and `keys show` report published keys, their URLs and response counts', async () => {
  const lastmile = (...args: string[]): Promise<string> =>
    runLastmile([...args, '--instance', instance.directory, '--as', 'operator']);
  expect(await lastmile('keys', 'show', 'minted/es256')).toContain(`${instance.origin}/payments/jwks.json`);
  expect(await lastmile('keys', 'show', 'payments/jwt')).not.toContain('published at');
  await until('answers are counted', async () => / 200 \d+/.test(await lastmile('status')));
  const status = await lastmile('status');
  expect(status).toMatch(/publication-gateway +\d+ +\d+ +listening/);
  expect(status).toMatch(new RegExp(`${instance.origin}/payments/jwks\\.json +5 +10s`));
  expect(status).toMatch(/not published: +minted\/mac \(does not sign\)/);
  expect(status).toContain(
    'publication: minted/rs256 signs RS256, and https://other.example accepts ES256, ES384, Ed25519',
  );
});

test('publishes the next version before it signs, and withdraws a compromised one', async () => {
  const expected = { issuer: `${instance.origin}/payments`, audience: 'https://bank.example' };
  const jwksUri = new URL(`${instance.origin}/payments/jwks.json`);
  const caching = createRemoteJWKSet(jwksUri);
  const old = await mint('minted/es256');
  const { protectedHeader } = await jwtVerify(old, caching, expected);
  const lastmile = (...args: string[]): Promise<string> =>
    runLastmile(['keys', ...args, '--reason', 'test', '--instance', instance.directory, '--as', 'operator']);
  const count = (await keysAt('/payments/jwks.json')).length;
  await lastmile('prepare', 'minted/es256');
  await until(
    'the next key is published',
    async () => (await keysAt('/payments/jwks.json')).length === count + 1,
  );
  // A verifier that fetches now needs no refetch after activation.
  const prepared = createRemoteJWKSet(jwksUri, { cooldownDuration: 3_600_000 });
  await jwtVerify(old, prepared, expected);
  await lastmile('activate', 'minted/es256@2');
  const next = await mint('minted/es256');
  expect((await jwtVerify(next, prepared, expected)).protectedHeader.kid).not.toBe(protectedHeader.kid);
  await lastmile('compromise', 'minted/es256@1');
  await until('the old key is gone', async () => (await keysAt('/payments/jwks.json')).length === count);
  await expect(jwtVerify(old, createRemoteJWKSet(jwksUri), expected)).rejects.toThrow('no applicable key');
  await jwtVerify(next, createRemoteJWKSet(jwksUri), expected);
  const told = async (): Promise<unknown> => {
    const jwt = await (await fetch(`${instance.origin}/key-status.jwt`)).text();
    const { keys } = decodeJwt<{ keys: { kid: string; status: string }[] }>(jwt);
    return keys.find(({ kid }) => kid === protectedHeader.kid)?.status;
  };
  await until('it is told of', async () => (await told()) === 'compromised');
});

test('withdraws keys that the policy no longer publishes, so their JWTs stop verifying', async () => {
  const jwt = await mint('minted/es256');
  const file = join(instance.directory, 'policy.yaml');
  const policy = await readFile(file, 'utf8');
  await writeFile(
    file,
    policy.replace('    keys: ["minted/*"]\n    publish', '    keys: ["minted/rs256"]\n    publish'),
  );
  await until('one key is left', async () => (await keysAt('/payments/jwks.json')).length === 1);
  const verifier = createRemoteJWKSet(new URL(`${instance.origin}/payments/jwks.json`));
  await expect(jwtVerify(jwt, verifier)).rejects.toThrow('no applicable key');
  await writeFile(file, policy.slice(0, policy.lastIndexOf('\nkeys:\n') + 1));
  await until(
    'the key set is gone',
    async () => (await fetch(`${instance.origin}/payments/jwks.json`)).status === 404,
  );
  expect((await fetch(`${instance.origin}/key-status.jwt`)).status).toBe(404);
});
