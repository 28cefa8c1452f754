// Key sets and tokens as real identity providers write them.

import { chmodSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { textForms } from '../../../test/fakes/commands/text-forms.ts';
import { AUDIENCE, FakeIssuer } from '../../../test/fakes/identity/issuers.ts';
import {
  configWith,
  github,
  gitlab,
  openIssuers,
  outcome,
  people,
  spire,
} from '../../../test/fakes/identity/issuers-fixture.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { readJwks } from '../../identity/jwt/jwks.ts';

const jwks = (...keys) => JSON.stringify({ keys }, null, 1);

describe('a JWK Set', () => {
  const read = (text) => readJwks(Buffer.from(text));

  test.each(textForms(`${jwks(gitlab.jwk)}\n`))(
    'reads the same keys from a JWKS file saved as %s',
    (_form, bytes) => {
      expect(readJwks(bytes)).toEqual(read(gitlab.jwks));
    },
  );

  test.each([null, '', []])('treats a member that is %j as absent', (empty) => {
    const members = ['key_ops', 'oth', 'x5c', 'd', 'p', 'use', 'alg', 'crv'].map((name) => [name, empty]);
    expect(read(jwks({ ...github.jwk, ...Object.fromEntries(members) }))).toEqual(read(github.jwks));
  });

  test("logs each of an issuer's keys that cannot be used to verify JWTs only once, with the reason", async () => {
    const { reloader, served, lines } = await openIssuers();
    const skipped = [
      { kty: 'RSA', kid: 'next\x1b', x5c: ['AAAA'] },
      { ...github.jwk, kid: 'leaked', d: 'AAAA' },
      { ...gitlab.jwk, kid: undefined, alg: 'RS256' },
      { ...github.jwk, kid: 'encryption', use: 'enc' },
    ];
    served.set('gitlab', jwks(gitlab.jwk, ...skipped));
    await reloader.poll();
    await reloader.poll();
    expect(reloader.alarms().map(({ summary }) => summary)).toEqual([
      'attestation.issuers[gitlab]: key "next?" is skipped: it lacks `n` and `e`',
      'attestation.issuers[gitlab]: key "leaked" is skipped: it contains the private key (`d`)',
      'attestation.issuers[gitlab]: key 4 is skipped: `alg` is not one of ES256',
    ]);
    expect(lines).toEqual([
      ...reloader.alarms().map(({ summary }) => summary),
      expect.stringContaining('key "encryption" is skipped'),
    ]);
  });

  test('refetches when a key changes under the same kid, at most once in 10 seconds', async () => {
    const { appraiser, served, fetched } = await openIssuers();
    const next = new FakeIssuer('gitlab');
    served.set('gitlab', jwks({ ...next.jwk, kid: gitlab.jwk.kid }));
    await next.showTo(appraiser, next.mint({}, { header: { kid: gitlab.jwk.kid } }));
    expect(await outcome(gitlab.showTo(appraiser))).toMatch('EVIDENCE_UNTRUSTED');
    expect(fetched).toHaveLength(1);
  });

  test('refreshes a trust bundle if none of its keys verifies a JWT-SVID', async () => {
    const { appraiser, tls, setBundles } = await openIssuers();
    const next = new FakeIssuer('jwt-svid');
    tls.missedJwtKey = async (trustDomain) => setBundles({ [trustDomain]: next.jwks });
    expect(await outcome(next.showTo(appraiser))).toBe('accepted');
  });
});

describe('extra_audiences and extra_headers', async () => {
  const { appraiser } = await openIssuers({
    gitlab: { extra_audiences: ['account'], extra_headers: ['cat'] },
  });

  test.each([
    [gitlab, { aud: ['account', AUDIENCE] }, { cat: 'x' }, /^accepted/],
    [gitlab, { aud: 'account' }, {}, /WRONG_AUDIENCE.*but is "account"/],
    [gitlab, { aud: [AUDIENCE, 'account', 'other'] }, {}, /WRONG_AUDIENCE.*"other".*extra_audiences/],
    [gitlab, { aud: [AUDIENCE, `${AUDIENCE}#other`] }, {}, /WRONG_AUDIENCE/],
    [gitlab, { aud: ['account', `${AUDIENCE}#other`] }, {}, /WRONG_HOLDER/],
    [gitlab, { aud: [AUDIENCE, 'é\n'.repeat(600)] }, {}, /WRONG_AUDIENCE/],
    [gitlab, {}, { cat: 'x', dog: 'x' }, /INVALID.*"dog".*extra_headers/],
    [github, { aud: [AUDIENCE, 'account'] }, {}, /WRONG_AUDIENCE.*"account"/],
    [github, {}, { cat: 'x' }, /INVALID.*"cat"/],
    [spire, {}, { cat: 'x' }, /INVALID.*"cat"/],
  ])(
    'accepts only the listed extra JWT audiences and headers, and only from the issuer that lists them (%#)',
    async (issuer, claims, header, expected) => {
      expect(await outcome(issuer.showTo(appraiser, issuer.mint(claims, { header })))).toMatch(expected);
    },
  );

  test.each([
    [{ extra_headers: ['crit'] }, 'must be none of'],
    [{ extra_headers: ['jku'] }, 'must be none of'],
    [{ extra_audiences: [AUDIENCE] }, 'must not include the broker’s own audience'],
    [{ issuer: 'https://login.example.org', audience: 'b', extra_audiences: [AUDIENCE] }, 'neither may list'],
  ])('rejects the unsafe issuer settings %j', (settings, why) =>
    expect(() => configWith({ gitlab: settings })).toThrow(why),
  );
});

describe('OpenID discovery', () => {
  const issuer = 'https://login.example.org';
  const DOCUMENT = `${issuer}/.well-known/openid-configuration`;
  async function discover(document, settings = {}) {
    const opened = await openIssuers({ people: { jwks_url: undefined, ...settings } });
    opened.served.set(
      'login.example.org',
      JSON.stringify({ issuer, jwks_uri: 'https://people/', ...document }),
    );
    await opened.reloader.poll();
    return opened;
  }

  test('finds the keys of an issuer without jwks_url', async () => {
    const { appraiser, fetched } = await discover({});
    expect(await outcome(people.showTo(appraiser))).toBe('accepted');
    expect(fetched).toContain(DOCUMENT);
  });

  test.each([
    [{ issuer: 'https://other.example' }, 'has the `issuer` "https://other.example"'],
    [{ jwks_uri: 'http://people/' }, 'no `jwks_uri`'],
    [{ jwks_uri: undefined }, 'no `jwks_uri`'],
  ])("warns and rejects the issuer's JWTs if its discovery document has %j", async (document, why) => {
    const { reloader, appraiser } = await discover(document);
    expect(warningsOf(reloader.alarms())).toEqual([expect.stringContaining(why)]);
    expect(await outcome(people.showTo(appraiser))).toMatch('EVIDENCE_UNVERIFIABLE');
  });

  test('rereads the bearer token in jwks_token_file for each fetch, and sends it to another origin only if jwks_ca is set', async () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-token-'));
    const [token, ca] = ['token', 'ca'].map((name) => join(directory.path, name));
    for (const file of [token, ca]) writeFileSync(file, 'first', { mode: 0o600 });
    const sent = ({ requests }) => [DOCUMENT, 'https://people/'].map((url) => requests.get(url).bearerToken);
    expect(sent(await discover({}, { jwks_token_file: token }))).toEqual(['first', undefined]);
    const pinned = await discover({}, { jwks_token_file: token, jwks_ca: ca });
    for (const [i, [, bytes]] of textForms('token-N\n').entries()) {
      writeFileSync(
        token,
        bytes.map((byte) => (byte === 0x4e ? 0x30 + i : byte)),
      );
      await pinned.reloader.poll();
      expect(sent(pinned)).toEqual([`token-${i}`, `token-${i}`]);
    }
    chmodSync(token, 0o644);
    await pinned.reloader.poll();
    expect(warningsOf(pinned.reloader.alarms()).join()).toMatch('can be read or changed by others');
  });
});
