import { X509Certificate } from 'node:crypto';
import { rootCertificates } from 'node:tls';
import { decodeJwt, decodeProtectedHeader, EmbeddedJWK, jwtVerify } from 'jose';
import { describe, expect, test } from 'vitest';
import { typedSigner } from '../../../test/fakes/key-use/typed-signer.ts';
import { Failure } from '../../common/errors/failure.ts';
import { type JwtInput, jwtRequest } from './sign-jwt.ts';

const NOW = Date.UTC(2026, 0, 15, 12, 0, 0, 999);
const IAT = Math.floor(NOW / 1000);

function input(claims: unknown, more: Partial<JwtInput> = {}): JwtInput {
  const bytes = Buffer.from(typeof claims === 'string' ? claims : JSON.stringify(claims));
  return {
    key: 'k',
    version: 0,
    algorithm: '',
    claims: bytes,
    lifetimeSeconds: 900,
    type: '',
    notBefore: '',
    ...more,
  };
}

async function text(request: ReturnType<typeof jwtRequest>, algorithm = 'ES256'): Promise<string> {
  return Buffer.from(await typedSigner(algorithm).sign(request)).toString('ascii');
}

function refusal(run: () => unknown): string {
  try {
    run();
  } catch (error) {
    if (error instanceof Failure && error.reason === 'REQUEST_INVALID') return error.message;
    throw error;
  }
  throw new Error('it was taken');
}

describe('a signed JWT', () => {
  test.each(['ES256', 'ES384', 'ES512', 'Ed25519', 'RS256', 'PS256', 'PS512', 'ML-DSA-65'])(
    'verifies with the jose library and has the expected header and claims when signed with %s',
    async (algorithm) => {
      const signer = typedSigner(algorithm);
      const claims = {
        iss: 'https://issuer.example',
        sub: 'alice',
        aud: ['a', 'b'],
        'https://x.example/y': { z: [1] },
      };
      const jwt = Buffer.from(await signer.sign(jwtRequest(input(claims), NOW))).toString('ascii');
      const { payload, protectedHeader } = await jwtVerify(jwt, signer.publicKey, {
        issuer: 'https://issuer.example',
        audience: 'b',
        typ: 'JWT',
        requiredClaims: ['iat', 'exp', 'jti', 'sub'],
        currentDate: new Date(NOW),
      });
      expect(protectedHeader).toEqual({ alg: algorithm, typ: 'JWT', kid: signer.key.kid });
      expect(payload).toEqual({
        ...claims,
        iat: IAT,
        exp: IAT + 900,
        jti: expect.stringMatching(/^[\w-]{22}$/),
      });
    },
  );

  test('expires at the end of its lifetime', async () => {
    const signer = typedSigner('ES256');
    const jwt = Buffer.from(await signer.sign(jwtRequest(input({}), NOW))).toString('ascii');
    const at = (seconds: number) =>
      jwtVerify(jwt, signer.publicKey, { currentDate: new Date((IAT + seconds) * 1000) });
    await expect(at(899)).resolves.toBeDefined();
    await expect(at(900)).rejects.toThrow('"exp" claim timestamp check failed');
  });

  // The example claims from RFC 7519, section 3.1, except `exp`, which the broker sets.
  test('preserves the example claims of RFC 7519', async () => {
    const jwt = await text(jwtRequest(input('{"iss":"joe",\r\n "http://example.com/is_root":true}'), NOW));
    expect(decodeJwt(jwt)).toMatchObject({ iss: 'joe', 'http://example.com/is_root': true });
  });

  test('reuses `jti` across attempts of one request, but not across requests', async () => {
    const request = jwtRequest(input({}), NOW);
    const other = jwtRequest(input({}), NOW);
    const jtis = [await text(request), await text(request), await text(other)].map(
      (jwt) => decodeJwt(jwt).jti,
    );
    expect(jtis[0]).toBe(jtis[1]);
    expect(jtis[2]).not.toBe(jtis[0]);
  });

  test('sets `alg` to `EdDSA` or `Ed25519` as requested', async () => {
    const header = (algorithm: string) => async (): Promise<unknown> =>
      decodeProtectedHeader(await text(jwtRequest(input({}, { algorithm }), NOW), 'Ed25519')).alg;
    expect(await header('EdDSA')()).toBe('EdDSA');
    expect(await header('Ed25519')()).toBe('Ed25519');
  });

  test('sets the requested `typ`', async () => {
    const jwt = await text(jwtRequest(input({}, { type: 'at+jwt' }), NOW));
    expect(decodeProtectedHeader(jwt).typ).toBe('at+jwt');
  });
});

describe('JWT fields exposed to policy rules', () => {
  test("exposes only the caller's claims plus `iat`, `exp`, the lifetime and the header, all as immutable values", () => {
    const { facts } = jwtRequest(
      input({ iss: 'i', sub: 's', aud: 'a', seq: 7, scope: { read: true, n: null } }),
      NOW,
    );
    expect(facts).toEqual({
      iss: 'i',
      sub: 's',
      aud: ['a'],
      seq: 7n,
      scope: { read: true, n: null },
      iat: BigInt(IAT),
      exp: BigInt(IAT + 900),
      lifetime: 900n,
      header: { typ: 'JWT' },
    });
    expect(Object.isFrozen(facts) && Object.isFrozen(facts.scope) && Object.isFrozen(facts.aud)).toBe(true);
  });

  test('defaults `aud` to an empty list', () => {
    expect(jwtRequest(input({}), NOW).facts.aud).toEqual([]);
  });
});

describe('invalid JWT requests', () => {
  test.each(['iat', 'exp', 'nbf', 'jti'])('rejects a claim that the broker sets: %s', (name) => {
    expect(refusal(() => jwtRequest(input({ [name]: IAT }), NOW))).toContain(`\`${name}\``);
  });

  test.each(['lifetime', 'header'])(
    'rejects a claim whose name the broker reserves for policy conditions: %s',
    (name) => {
      expect(refusal(() => jwtRequest(input({ [name]: 1 }), NOW))).toContain(`\`${name}\``);
    },
  );

  test.each([
    ['an audience that is a number', { aud: 5 }, '`aud`'],
    ['an audience with a number in it', { aud: ['a', 5] }, '`aud`'],
    ['an empty audience', { aud: [] }, '`aud`'],
    ['an issuer that is an object', { iss: {} }, '`iss`'],
    ['a subject that is null', { sub: null }, '`sub`'],
    ['an array', [], 'not a JSON object'],
    ['a JSON string', '"claims"', 'not a JSON object'],
    ['empty claims', '', 'missing'],
    ['a duplicate claim', '{"sub":"a","sub":"b"}', 'duplicate member name'],
    ['a claim with a non-integer number', '{"amount":10.01}', 'not an integer'],
    ['claims one byte over 16 KiB', { text: 'x'.repeat(16 * 1024 - 10) }, 'over 16 KiB'],
  ])('rejects %s', (_, claims, problem) => {
    expect(refusal(() => jwtRequest(input(claims), NOW))).toContain(problem);
  });

  test.each([0, 31_622_401])('rejects a lifetime of %d seconds', (lifetimeSeconds) => {
    expect(refusal(() => jwtRequest(input({}, { lifetimeSeconds }), NOW))).toContain('lifetime_seconds');
  });

  test.each(['application/jwt', 'a b', '"', 'x'.repeat(65), 'ä'])(
    'rejects the invalid `typ` header %s',
    (type) => {
      expect(refusal(() => jwtRequest(input({}, { type }), NOW))).toContain('type');
    },
  );
});

describe('the `nbf` claim', () => {
  test('sets `nbf` to the signing time on request, and shows it to rules and approvers', async () => {
    const request = jwtRequest(input({ sub: 'a' }, { notBefore: 'now' }), NOW);
    expect(decodeJwt(await text(request))).toMatchObject({ iat: IAT, nbf: IAT, exp: IAT + 900 });
    expect(request.facts['nbf']).toBe(BigInt(IAT));
    expect(request.forApprovers).toMatchObject({ notBefore: 'now' });
  });

  test.each(['', 'none'])(
    'omits `nbf` for not_before %j, and rejects a caller-supplied value',
    async (notBefore) => {
      const request = jwtRequest(input({ sub: 'a' }, { notBefore }), NOW);
      expect(decodeJwt(await text(request))).not.toHaveProperty('nbf');
      expect(request.facts).not.toHaveProperty('nbf');
      expect(request.forApprovers).not.toHaveProperty('notBefore');
      for (const claims of [{ nbf: IAT }, { nbf: null }, { nbf: 'now' }]) {
        expect(refusal(() => jwtRequest(input(claims, { notBefore }), NOW))).toBe(
          'claims must not have `nbf`: request it with not_before, and the broker sets it to the signing time',
        );
      }
    },
  );

  test("uses the rule's default unless the request sets not_before", () => {
    expect(jwtRequest(input({}), NOW, 'now').facts).toHaveProperty('nbf');
    expect(jwtRequest(input({}, { notBefore: 'none' }), NOW, 'now').facts).not.toHaveProperty('nbf');
    expect(jwtRequest(input({}, { notBefore: 'now' }), NOW, 'none').facts).toHaveProperty('nbf');
  });

  test('accepts only `now` or `none` for not_before', () => {
    for (const notBefore of ['Now', '0', '2026-01-01T00:00:00Z', 'now '])
      expect(refusal(() => jwtRequest(input({}, { notBefore }), NOW))).toBe('not_before must be now or none');
  });

  test('rejects caller-supplied `iat`, `exp` and `jti` claims, and explains how the broker sets each', () => {
    const told = (name: string): string => refusal(() => jwtRequest(input({ [name]: 1 }), NOW));
    expect(told('iat')).toContain('claims must not have `iat`: the broker sets it to the signing time');
    expect(told('exp')).toContain('claims must not have `exp`: the broker sets it from lifetime_seconds');
    expect(told('jti')).toContain('claims must not have `jti`: the broker sets it to a random value');
    for (const claim of ['iat', 'exp', 'jti']) expect(told(claim)).toContain('send a finished `payload`');
  });
});

describe('headers that identify the key', () => {
  test.each(['ES256', 'PS256', 'Ed25519'])('embeds the public %s key', async (algorithm) => {
    const jwt = await text(jwtRequest(input({ sub: 'a' }, { embedJwk: true }), NOW), algorithm);
    expect((await jwtVerify(jwt, EmbeddedJWK, { currentDate: new Date(NOW) })).payload.sub).toBe('a');
  });

  test.each([
    ['for another key', new X509Certificate(rootCertificates[0]!).raw],
    ['not an X.509 certificate', Buffer.from('text')],
    ['over 16 KiB', Buffer.alloc(16_385)],
  ])('rejects a certificate that is %s', async (message, certificate) => {
    await expect(async () => text(jwtRequest(input({}, { certificate }), NOW))).rejects.toThrow(message);
  });
});

test.each([{ spkiKid: true }, { embedJwk: true }])(
  'rejects %j for a key without a public key',
  async (more) => {
    const key = { algorithm: 'HS256', kid: 'k', publicKey: Buffer.alloc(0) };
    await expect(jwtRequest(input({ aud: 'a' }, more), NOW).build(key)).rejects.toThrow('an asymmetric key');
  },
);
