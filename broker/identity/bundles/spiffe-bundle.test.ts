import { hash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { bundleJson, jwtKey, x509Key } from '../../../test/fakes/identity/bundles.ts';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { IdentityError } from '../identity.ts';
import { hasAuthority } from '../x509/trust-bundle.ts';
import { verifyX509Svid } from '../x509/x509-svid.ts';
import { readBundleFile, readSpiffeBundle } from './spiffe-bundle.ts';

const ours = await createTestPki({ trustDomain: 'example.org' });
const theirs = await createTestPki({ trustDomain: 'partner.org' });
const [x509, jwt] = [x509Key(ours), jwtKey('one')];
const read = (text: string) => readSpiffeBundle('example.org', text);

describe('a SPIFFE bundle', () => {
  test('needs `keys` alone, and keeps X.509 and JWT authorities apart according to the `use` of each key', () => {
    const { roots, jwtAuthorities } = read(
      bundleJson([
        { ...x509, kid: 'two' },
        { ...jwt, x5c: x509Key(theirs).x5c },
      ]),
    );
    expect(roots.map(({ subject }) => subject)).toEqual(['CN=root of example.org']);
    expect(jwtAuthorities).toEqual([jwt]);
  });

  test('reads a 64-bit sequence number and a refresh hint in seconds', () => {
    const bundle = read(
      '{"keys":[],"spiffe_sequence":18446744073709551615,"spiffe_refresh_hint":60,"more":1}',
    );
    expect(bundle).toMatchObject({ sequence: 2n ** 64n - 1n, refreshHintMs: 60_000 });
  });

  test('ignores keys whose `kty` or `use` is missing or unknown', () => {
    const changes = [
      { kty: undefined },
      { kty: 'oct' },
      { use: undefined },
      { use: 'sig' },
      { use: 'JWT-SVID' },
    ];
    const keys = changes.flatMap((change) => [x509, jwt].map((key) => ({ ...key, ...change })));
    expect(read(bundleJson(keys))).toMatchObject({ roots: [], jwtAuthorities: [] });
  });

  test('treats null and empty members as absent', () => {
    const keys = [x509, jwt].map((key) => ({ d: null, key_ops: [], oth: [], x5c: null, n: '', ...key }));
    const text = JSON.stringify({ keys, spiffe_sequence: null, spiffe_refresh_hint: null });
    const { roots, ...rest } = readBundleFile('example.org', text);
    expect(roots).toHaveLength(1);
    expect(rest).toMatchObject({ jwtAuthorities: [jwt], sequence: undefined, skippedKeys: [] });
  });

  test('reports why each key was skipped, for up to 16 keys, and counts the rest', () => {
    const weak = {
      kty: 'RSA',
      kid: 'weak',
      use: 'jwt-svid',
      e: 'AQAB',
      n: Buffer.alloc(128, 255).toString('base64url'),
    };
    expect(read(bundleJson([{ ...jwt, use: 'sig' }, { ...x509, x5c: [] }, weak])).skippedKeys).toEqual([
      'key "one" is skipped: `use` is not x509-svid or jwt-svid',
      'key 2 is skipped: it lacks `x5c`',
      'key "weak" is skipped: it has 1024 bits; it must have 2048 to 8192',
    ]);
    expect(read(bundleJson(Array(20).fill({}))).skippedKeys.slice(16)).toEqual(['4 more keys are skipped']);
  });

  test('ignores a key without `x5c`, and every certificate but the first', () => {
    const lists = [undefined, [], [...x509.x5c, ...x509Key(theirs).x5c, 7]];
    const { roots } = read(bundleJson(lists.map((x5c) => ({ ...x509, x5c }))));
    expect(roots.map(({ subject }) => subject)).toEqual(['CN=root of example.org']);
  });

  test('in a file has exactly one certificate in each `x5c`, or the file is rejected', () => {
    const text = bundleJson([{ ...x509, x5c: [...x509.x5c, ...x509Key(theirs).x5c] }]);
    expect(() => readBundleFile('example.org', text)).toThrow('several certificates');
  });

  test('trusts a bundle only for its own trust domain', async () => {
    const bundles = [read(bundleJson([x509])), readBundleFile('partner.org', theirs.rootPem)];
    const verify = async (spiffeId: string) =>
      verifyX509Svid((await theirs.issue({ spiffeId })).chain, bundles, Date.now()).spiffeId.id;
    const root = hash('sha256', bundles[1]!.roots[0]!.raw);
    expect(bundles.map(({ trustDomain }) => hasAuthority(bundles, trustDomain, root))).toEqual([false, true]);
    expect(await verify('spiffe://partner.org/a')).toBe('spiffe://partner.org/a');
    await expect(verify('spiffe://example.org/a')).rejects.toMatchObject({ reason: 'SVID_UNTRUSTED' });
    await expect(verify('spiffe://third.org/a')).rejects.toMatchObject({
      reason: 'SVID_FOREIGN_TRUST_DOMAIN',
    });
  });

  test.each([
    ['that is truncated', bundleJson([x509]).slice(0, -2), 'not JSON'],
    ['with extreme nesting', `{"keys":${'['.repeat(200_000)}${']'.repeat(200_000)}}`, 'trust bundle'],
    ['with too many JSON values', `{"keys":[],"x":[${'1,'.repeat(500_000)}1]}`, 'more than 4096 JSON values'],
    ['without `keys`', '{}', 'no list of JWKs'],
    ['that is a bundle map', '{"trust_domains":{"example.org":{"keys":[]}}}', 'no list of JWKs'],
    ['with a sequence number that is no integer', bundleJson([], 1.5), 'spiffe_sequence'],
    ['with a refresh hint that is no integer', bundleJson([], 1, 0.5), 'spiffe_refresh_hint'],
    ['with an `x5c` that is no certificate', bundleJson([{ ...x509, x5c: ['AAAA'] }]), 'cannot be read'],
    ['with a JWT key without `kid`', bundleJson([{ ...jwt, kid: undefined }]), 'without `kid`'],
    ['with a duplicate `kid`', bundleJson([jwt, jwtKey('one')]), 'the same `kid`'],
    ['with a private key', bundleJson([{ ...jwt, d: jwt.x }]), 'private key'],
    ['with a point off its curve', bundleJson([{ ...jwt, y: jwt.x }]), 'cannot be read'],
    ['with a huge `kid`', bundleJson([jwtKey('k'.repeat(3000))]), 'too large'],
    ['with 65 JWT keys', bundleJson(Array(65).fill(jwt)), 'more than 64'],
    ['with 65 roots', bundleJson(Array(65).fill(x509)), 'more than 64'],
  ])('rejects a bundle %s', (_name, text, why) => expect(() => read(text)).toThrow(why));

  test('either parses a mutated bundle or throws IdentityError', async () => {
    const good = bundleJson([x509, jwt], 1, 60);
    const member = fc.constantFrom(...Object.keys({ ...x509, ...jwt }));
    const texts = fc.oneof(
      fc.json(),
      fc
        .tuple(fc.nat(good.length), fc.string({ maxLength: 1 }))
        .map(([at, put]) => good.slice(0, at) + put + good.slice(at + 1)),
      fc
        .tuple(fc.constantFrom<object>(x509, jwt), member, fc.jsonValue())
        .map(([key, name, value]) => bundleJson([{ ...key, [name]: value }])),
    );
    const isHandled = (text: string) => {
      try {
        return read(text).roots.every(({ publicKey }) => publicKey.type === 'public');
      } catch (error) {
        return error instanceof IdentityError;
      }
    };
    await fc.assert(fc.property(texts, isHandled), { numRuns: 1500 });
  });
});

const VECTORS = new URL('../../../../shared/vectors/spiffe/', import.meta.url);
describe.skipIf(!existsSync(VECTORS))(
  "parsing the sample trust bundles from go-spiffe's tests (skipped when ../shared/vectors is absent)",
  () => {
    const vector = (name: string) =>
      readBundleFile('example.org', readFileSync(new URL(`spiffebundle_${name}.json`, VECTORS), 'utf8'));

    test('parses a valid sample trust bundle into one X.509 root and one JWT key', () => {
      const { roots, jwtAuthorities } = vector('valid_1');
      expect([roots.length, jwtAuthorities.length]).toEqual([1, 1]);
    });

    test.each(['no_keys', 'missing_kid', 'multiple_x509'])('rejects the invalid bundle %s', (name) =>
      expect(() => vector(name)).toThrow(IdentityError),
    );
  },
);
