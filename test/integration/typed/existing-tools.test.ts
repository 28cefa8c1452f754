/** Tests `anyDigest` and finished JWT payloads against a real broker, with OpenSSL and jose as verifiers. */

import { createPublicKey, hash, randomUUID, verify } from 'node:crypto';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { decodeProtectedHeader, jwtVerify } from 'jose';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { operator, PAYMENTS, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';

const POLICY = `
  - id: signs
    workloads: ["${PAYMENTS}"]
    keys: ["any/*", strict/ES256]
    operations: [sign, verify]
  - id: service-accounts
    workloads: ["${PAYMENTS}"]
    keys: [jwt/kube]
    operations: [sign-jwt, verify]
    jwt:
      finishedPayload: true
      subjects: ["system:serviceaccount:*"]
      audiences: ["https://kubernetes.default.svc"]
      claims: [kubernetes.io]
      maxLifetime: 1h
    when: 'request.jwt["kubernetes.io"].namespace == "shop"'
keys:
  - { id: any, keys: ["any/*"], anyDigest: true }
`;
const CURVES = ['ES256', 'ES384', 'ES512'];

let instance: RunningInstance;
let client: LastmileClient;
let cwd: string;

const lastmile = (line: string) => typeIn(cwd, line.split(' '));
async function publicKeyOf(key: string) {
  return createPublicKey((await lastmile(`public-key ${key} --as payments`)).out);
}

beforeAll(async () => {
  instance = await startInstance({ prepare: (directory) => endPolicyWith(directory, POLICY) });
  cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  client = await workload(instance, 'payments');
  const admin = await operator(instance);
  for (const key of [...CURVES.map((name) => `any/${name}`), 'strict/ES256', 'jwt/kube']) {
    const algorithms = [/ES\d+/.exec(key)?.[0] ?? 'ES256'];
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms });
  }
  admin.close();
});

afterAll(async () => {
  client?.close();
  await instance?.stop();
});

describe('the `anyDigest` key setting', () => {
  const pairs = CURVES.flatMap((algorithm) =>
    ['sha256', 'sha384', 'sha512'].map((name) => [algorithm, name]),
  );

  it.each(pairs)(
    'lets an %s key sign and verify a %s digest, and `audit find` locates the signature',
    async (algorithm, name) => {
      const message = Buffer.from(randomUUID());
      const digest = hash(name, message, 'buffer');
      const input = { key: `any/${algorithm}`, algorithm, digest };
      const { signature } = await client.sign(input);
      await using stream = client.signStream();
      const key = { key: await publicKeyOf(input.key), dsaEncoding: 'ieee-p1363' } as const;
      for (const one of [signature, (await stream.sign(input)).signature])
        expect(verify(name, message, key, one)).toBe(true);
      expect(await client.verify({ ...input, signature })).toMatchObject({ valid: true });
      const other = hash(name, 'another message', 'buffer');
      await expect(client.verify({ ...input, digest: other, signature })).rejects.toMatchObject({
        reason: 'VERIFICATION_FAILED',
      });
      writeFileSync(join(cwd, 'file'), message);
      writeFileSync(join(cwd, 'sig'), signature);
      const found = await lastmile(
        `audit find --file file --signature sig --digest ${digest.toString('hex')} --json --as auditor`,
      );
      expect(JSON.parse(found.out).findings.map(({ verdict }) => verdict)).toEqual(['made', 'made', 'made']);
    },
  );

  it('lets the CLI sign a SHA-384 digest with an ES256 key, and the error for a key without `anyDigest` suggests setting it', async () => {
    writeFileSync(join(cwd, 'digest'), hash('sha384', 'a', 'buffer'));
    const signed = await lastmile('sign any/ES256 digest --digest --out cli.sig --as payments');
    expect(signed.code, signed.err).toBe(0);
    const refused = await lastmile('sign strict/ES256 digest --digest --as payments');
    expect(refused.code).not.toBe(0);
    expect(refused.err).toContain('`anyDigest: true`');
  });

  it('rejects a 20-byte (SHA-1) digest for an ES256 key', async () => {
    const request = client.sign({ key: 'any/ES256', algorithm: 'ES256', digest: Buffer.alloc(20) });
    expect((await refusal(request)).message).toBe('digest must be 32 bytes for ES256');
  });

  it('a caller without access gets the same error for a key with this setting as for a nonexistent key', async () => {
    const billing = await workload(instance, 'billing');
    const ask = async (key: string) => {
      const { reason, message } = await refusal(
        billing.sign({ key, algorithm: 'ES256', digest: Buffer.alloc(48) }),
      );
      return { reason, message };
    };
    expect(await ask('any/ES256')).toEqual(await ask('no/such-key'));
    billing.close();
  });
});

describe('a caller-serialised JWT payload (`finishedPayload`)', () => {
  const aud = ['https://kubernetes.default.svc'];
  function payloadOf(change: object = {}, lifetime = 3600): string {
    const iat = Math.floor(Date.now() / 1000);
    const times = { exp: iat + lifetime, iat, nbf: iat, jti: randomUUID() };
    const own = { 'kubernetes.io': { namespace: 'shop' }, sub: 'system:serviceaccount:shop:web' };
    return JSON.stringify({ aud, ...times, ...own, ...change }, null, 1);
  }

  it('is signed byte for byte under the header that Kubernetes requires', async () => {
    const payload = payloadOf();
    const { jwt } = await client.signJwt({ key: 'jwt/kube', payload });
    expect(Buffer.from(jwt.split('.')[1]!, 'base64url').toString()).toBe(payload);
    expect(decodeProtectedHeader(jwt)).toEqual({ alg: 'ES256', typ: 'JWT', kid: expect.any(String) });
    await jwtVerify(jwt, await publicKeyOf('jwt/kube'), { audience: aud });
  });

  it.each([
    ['audience', { aud: [...aud, 'vault'] }, 3600],
    ['subject', { sub: 'admin' }, 3600],
    ['namespace', { 'kubernetes.io': { namespace: 'kube-system' } }, 3600],
    ['claim', { groups: ['system:masters'] }, 3600],
    ['lifetime', {}, 3601],
  ])("is denied if its %s is outside the rule's constraints", async (_what, change, lifetime) => {
    const request = client.signJwt({ key: 'jwt/kube', payload: payloadOf(change, lifetime) });
    expect(await refusal(request)).toMatchObject({ reason: 'POLICY_DENIED' });
  });

  it('is denied unless the rule sets `jwt.finishedPayload: true`, and the error names that setting', async () => {
    expect(await refusal(client.signJwt({ key: 'payments/statements', payload: payloadOf() }))).toMatchObject(
      {
        reason: 'POLICY_DENIED',
        message: expect.stringContaining('`jwt.finishedPayload: true`'),
      },
    );
  });

  it('`sign-jwt --payload` signs it unchanged, `audit find` locates the JWT, and `policy suggest` warns that it omits such requests', async () => {
    const payload = `${payloadOf()}\n`;
    writeFileSync(join(cwd, 'payload.json'), payload);
    const signed = await lastmile('sign-jwt jwt/kube payload.json --payload --out token.jwt --as payments');
    expect(signed.code, signed.err).toBe(0);
    const [, encoded] = readFileSync(join(cwd, 'token.jwt'), 'utf8').split('.');
    expect(Buffer.from(encoded!, 'base64url').toString()).toBe(payload);
    expect((await lastmile('audit find --signature token.jwt --as auditor')).code).toBe(0);
    expect((await lastmile('policy suggest --since 1d')).out).toContain(
      'finished JWT payloads are not covered',
    );
    for (const flags of ['', ' --payload --lifetime 5m'])
      expect((await lastmile(`sign-jwt jwt/kube payload.json --as payments${flags}`)).code).toBe(2);
  });
});
