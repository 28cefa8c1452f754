/** Tests ES256K on a broker with two SoftHSM2 tokens, with OpenSSL and @noble/curves as verifiers. */

import { createPublicKey, hash } from 'node:crypto';
import { symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { secp256k1 } from '@noble/curves/secp256k1.js';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { expectRefusals } from '../../fakes/commands/forgeries.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';

const POLICY = `
  - { id: wallet, workloads: ["${PAYMENTS}"], keys: [wallet/hot], operations: [sign, verify], algorithms: [ES256K] }
  - id: wallet-jwt
    workloads: ["${PAYMENTS}"]
    keys: [wallet/jwt]
    operations: [sign-jwt]
    jwt: { audiences: [bank], maxLifetime: 1h }
`;
const WALLET = { key: 'wallet/hot', algorithm: 'ES256K' };
/** About half of a token's signatures have a high s. */
const MESSAGES = Array.from({ length: 24 }, (_, i) => Buffer.from(`transaction ${i}`));

let instance: RunningInstance;
let client: LastmileClient;
let cwd: string;
let guide: Guide;

const lastmile = (line: string) => typeIn(cwd, line.split(' '));
async function pointOf(key: string) {
  const { pem } = await client.getPublicKey({ key });
  return createPublicKey(pem).export({ type: 'spki', format: 'der' }).subarray(-65);
}

beforeAll(async () => {
  instance = await startInstance({ prepare: (directory) => endPolicyWith(directory, POLICY) });
  cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  client = await workload(instance, 'payments');
  guide = new Guide('docs/guides/secp256k1.md', { cwd, env: { LASTMILE_AS: 'operator' } });
  await guide.next('Create a key');
});

afterAll(async () => {
  client?.close();
  await instance?.stop();
});

it('a secp256k1 signature created with the documented commands verifies in OpenSSL and can be found in the audit log', async () => {
  await guide.next('Sign a digest');
  await expectRefusals(guide, 'pkeyutl -verify', 'tx.digest', [
    'echo other | openssl dgst -sha256 -binary > tx.digest',
  ]);
  expect(await guide.next('Find a signature')).toContain('wallet/hot');
});

it('returns a low s for messages, digests and streams, in raw and DER form', async () => {
  const point = await pointOf(WALLET.key);
  await using stream = client.signStream();
  for (const message of MESSAGES) {
    const raw = await stream.sign({ ...WALLET, message });
    const der = await client.sign({
      ...WALLET,
      digest: hash('sha256', message, 'buffer'),
      signatureFormat: 'der',
    });
    expect(secp256k1.verify(raw.signature, message, point, { lowS: true })).toBe(true);
    expect(secp256k1.verify(der.signature, message, point, { lowS: true, format: 'der' })).toBe(true);
  }
});

it('signs JWTs with a low s after a rotation from ES256 to ES256K', async () => {
  const key = 'wallet/jwt';
  await lastmile(`keys create ${key} --purpose sign --algorithm ES256 --as operator`);
  const rotated = await lastmile(
    `keys rotate ${key} --algorithm ES256K --verifiers-checked yes --overlap 0 --reason test --as operator`,
  );
  expect(rotated, rotated.err).toMatchObject({ code: 0 });
  expect((await client.getPublicKey({ key })).jwk).toMatchObject({ alg: 'ES256K', crv: 'secp256k1' });
  const point = await pointOf(key);
  for (const _ of MESSAGES) {
    const { jwt } = await client.signJwt({ key, claims: { aud: 'bank' }, lifetimeSeconds: 60 });
    const [header, payload, signature] = jwt.split('.');
    expect(
      secp256k1.verify(Buffer.from(signature!, 'base64url'), Buffer.from(`${header}.${payload}`), point, {
        lowS: true,
      }),
    ).toBe(true);
  }
});

it('`audit find` locates an ECDSA signature given in common cryptocurrency wallet encodings, with a low or high s value', async () => {
  const message = Buffer.from('a payment');
  const low = secp256k1.Signature.fromBytes((await client.sign({ ...WALLET, message })).signature);
  for (const one of [low, new secp256k1.Signature(low.r, secp256k1.Point.Fn.neg(low.s))]) {
    const bitcoinMessage = Buffer.of(31, ...one.toBytes()).toString('base64');
    for (const form of [
      `0x${one.toHex()}1b\n`,
      Buffer.of(...one.toBytes(), 0),
      bitcoinMessage,
      `${one.toHex('der')}01`,
    ]) {
      writeFileSync(join(cwd, 'sig'), form);
      const found = await lastmile(
        `audit find --signature sig --digest 0x${hash('sha256', message)} --as auditor`,
      );
      expect(found).toMatchObject({ code: 0, out: expect.stringContaining('wallet/hot') });
    }
  }
});

it('refuses to print the key for OpenSSH', async () => {
  expect((await lastmile('public-key wallet/hot --format openssh --as payments')).err).toContain(
    'OpenSSH does not support',
  );
});

it('`audit impact` says to move the funds before it says to rotate or withdraw a wallet key', async () => {
  const { out } = await lastmile(`audit impact --workload ${PAYMENTS} --as auditor`);
  expect(out.replace(/\s+/g, ' ')).toMatch(
    /If wallet\/hot@1 controls funds.*keys rotate wallet\/hot.*keys compromise wallet\/hot@1/,
  );
});
