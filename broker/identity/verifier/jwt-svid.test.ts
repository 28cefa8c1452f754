import { exportJWK, generateKeyPair, SignJWT } from 'jose';
import { expect, test } from 'vitest';
import { AUDIENCE, FakeIssuer } from '../../../test/fakes/identity/issuers.ts';
import { openIssuers, outcome, spire } from '../../../test/fakes/identity/issuers-fixture.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';

const { appraiser } = await openIssuers();
const shown = (jwt: string, to = appraiser) => outcome(spire.showTo(to, jwt));
const withHeader = (header: Record<string, unknown>) => shown(spire.mint({}, { header }));

test('identifies a workload from a JWT-SVID without kid, typ, iat or jti', async () => {
  const jwt = spire.mint({ iat: undefined }, { header: { kid: undefined, typ: undefined } });
  expect(await spire.showTo(appraiser, jwt)).toMatchObject({
    spiffeId: { id: spire.spiffeId },
    evidence: { kind: 'jwt-svid', issuer: 'example.org', strength: 'observed', isBearer: true, issuedAt: 0 },
  });
});

test('accepts only the nine algorithms in the JWT-SVID specification', async () => {
  const own = await openIssuers();
  const rsa = new FakeIssuer('jwt-svid', 'RS256');
  for (const alg of 'RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA Ed25519'.split(' ')) {
    const pair = alg.startsWith('E') ? await generateKeyPair(alg) : undefined;
    const jwk = pair === undefined ? rsa.jwk : await exportJWK(pair.publicKey);
    own.setBundles({ 'example.org': JSON.stringify({ keys: [{ ...jwk, kid: 'a', use: 'jwt-svid' }] }) });
    const jwt = new SignJWT({ sub: spire.spiffeId, aud: AUDIENCE })
      .setProtectedHeader({ alg })
      .setExpirationTime('5m');
    expect(await shown(await jwt.sign((pair ?? rsa).privateKey), own.appraiser), alg).toMatch(
      alg.startsWith('Ed') ? 'INVALID: `alg`' : /^accepted/,
    );
  }
  for (const alg of ['none', 'HS256', undefined]) expect(await withHeader({ alg })).toMatch('INVALID: `alg`');
});

test('rejects header members other than alg, kid and typ', async () => {
  for (const name of ['x5t', 'jku', 'private'])
    expect(await withHeader({ [name]: 'x' })).toMatch('INVALID: the header');
});

test('typ is JWT or JOSE, and a JWT-SVID with any other `typ` header is rejected', async () => {
  expect(await withHeader({ typ: 'JOSE' })).toBe('accepted');
  for (const typ of ['wit+jwt', 'at+jwt', null]) expect(await withHeader({ typ })).toMatch('INVALID: `typ`');
});

test('sub is the SPIFFE ID of a workload, or the JWT-SVID is rejected', async () => {
  for (const sub of [undefined, 7, 'api', 'spiffe://example.org', 'spiffe://example.org/a/../b'])
    expect(await shown(spire.mint({ sub }))).toMatch(/INVALID: .*`sub`/);
});

test('aud is present and names only this broker, or the JWT-SVID is rejected', async () => {
  for (const aud of [undefined, [], ['other'], [AUDIENCE, 'other']])
    expect(await shown(spire.mint({ aud }))).toMatch('EVIDENCE_WRONG_AUDIENCE');
});

test('exp is present and in the future, or the JWT-SVID is rejected', async () => {
  expect(await shown(spire.mint({ exp: undefined }))).toMatch('INVALID: the JWT has no `exp`');
  expect(await shown(spire.mint({ exp: 1 }))).toMatch('EVIDENCE_EXPIRED');
});

test('only the compact serialization is read', async () => {
  const [header, payload, signature] = spire.mint().split('.');
  expect(await shown(JSON.stringify({ protected: header, payload, signature }))).toMatch('compact form');
});

test('verifies only with jwt-svid keys from the bundle of its own trust domain', async () => {
  const own = await openIssuers();
  const partner = new FakeIssuer('jwt-svid');
  own.setBundles({ 'example.org': spire.jwks, 'partner.org': partner.jwks });
  expect(await shown(partner.mint({ sub: 'spiffe://partner.org/a' }), own.appraiser)).toBe('accepted');
  for (const jwt of [partner.mint(), spire.mint({ sub: 'spiffe://unknown.org/a' })])
    expect(await shown(jwt, own.appraiser)).toMatch('EVIDENCE_UNTRUSTED');
  const { signer } = await spire.showTo(own.appraiser);
  own.setBundles({ 'example.org': spire.jwks.replace('jwt-svid', 'x509-svid') });
  expect(await shown(spire.mint(), own.appraiser)).toMatch('EVIDENCE_UNTRUSTED');
  expect(own.appraiser.isTrusted(signer)).toBe(false);
  expect(warningsOf(own.reloader.alarms())).toEqual([
    expect.stringContaining('no trust bundle has JWT keys'),
  ]);
});
