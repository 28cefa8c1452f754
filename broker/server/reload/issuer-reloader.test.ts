import { generateKeyPairSync } from 'node:crypto';
import { chmodSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as settled } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { FakeLog } from '../../../test/fakes/audit/fake-log.ts';
import { FakeIssuer } from '../../../test/fakes/identity/issuers.ts';
import {
  configWith,
  github,
  gitlab,
  openIssuers,
  outcome,
  spire,
} from '../../../test/fakes/identity/issuers-fixture.ts';
import { expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { JwksCache } from '../../identity/oidc/jwks-cache.ts';

const next = new FakeIssuer('gitlab');
const jwks = (...keys: object[]) => JSON.stringify({ keys });
const times = <T>(length: number, one: () => T) => Array.from({ length }, one);

test('fetches the JWKS once for a new signing key, distrusts a withdrawn key on refresh, and audits both changes', async () => {
  const { reloader, appraiser, served, fetched, clock } = await openIssuers();
  const log = new FakeLog();
  reloader.recordTo(log);
  const { signer } = await gitlab.showTo(appraiser);
  served.set('gitlab', jwks(gitlab.jwk, next.jwk));
  await Promise.all(times(20, () => next.showTo(appraiser)));
  expect([fetched, appraiser.isTrusted(signer)]).toEqual([['https://gitlab/'], true]);
  served.set('gitlab', next.jwks);
  clock.advance(300_000);
  await settled();
  expect(appraiser.isTrusted(signer)).toBe(false);
  expect(log.entries.slice(4).map(({ detail }) => detail?.['kids'])).toEqual([
    [gitlab.jwk.kid, next.jwk.kid],
    [next.jwk.kid],
  ]);
});

test('JWTs signed with unknown keys trigger at most one JWKS fetch every 10 seconds', async () => {
  const { appraiser, fetched, clock } = await openIssuers();
  for (let second = 0; second < 30; second++, clock.advance(1000))
    expect(await outcome(next.showTo(appraiser))).toMatch('EVIDENCE_UNTRUSTED');
  expect(fetched).toHaveLength(3);
});

test('during a slow JWKS fetch, JWTs signed by cached keys verify immediately, and at most 256 others wait for the fetch', async () => {
  const { appraiser, served } = await openIssuers();
  const slow = Promise.withResolvers<string>();
  served.set('gitlab', slow.promise);
  const waiting = times(257, () => outcome(next.showTo(appraiser)));
  expect(await waiting.pop()).toMatch('EVIDENCE_');
  await gitlab.showTo(appraiser);
  slow.resolve(next.jwks);
  expect(new Set(await Promise.all(waiting))).toEqual(new Set(['accepted']));
});

test.each([
  ['ECONNREFUSED', undefined],
  ['not a JSON value', ''],
  ['no list in `keys`', '{}'],
  ['larger than', next.jwks.padEnd(300_000)],
  ['more than 64 keys', jwks(...times(65, () => next.jwk))],
])('keeps the last keys for a day if a JWKS fetch fails with "%s"', async (why, body) => {
  const { reloader, appraiser, served, clock, lines } = await openIssuers();
  if (body === undefined) served.delete('gitlab');
  else served.set('gitlab', body);
  expect(await outcome(next.showTo(appraiser))).toMatch('EVIDENCE_UNVERIFIABLE');
  clock.jump(86_399_999);
  await gitlab.showTo(appraiser);
  expect([...lines, ...warningsOf(reloader.alarms())]).toEqual(times(2, () => expect.stringContaining(why)));
  clock.advance(1);
  expect(await outcome(gitlab.showTo(appraiser))).toMatch('EVIDENCE_UNVERIFIABLE');
  served.set('gitlab', gitlab.jwks);
  clock.advance(10_000);
  await settled();
  expect(warningsOf(reloader.alarms())).toEqual([]);
});

test.each([
  ['no key', []],
  ['a symmetric key', [{ kty: 'oct', k: 'AAAA' }]],
  ['a private key', [gitlab.privateKey.export({ format: 'jwk' })]],
  [
    'keys for other uses',
    [{ use: 'enc' }, { key_ops: ['encrypt'] }, { alg: 'ECDH-ES' }].map((use) => ({ ...gitlab.jwk, ...use })),
  ],
  ['a point off its curve', [{ ...gitlab.jwk, y: next.jwk['y'] }]],
  [
    'weak RSA keys',
    [
      { ...github.jwk, e: 'Aw' },
      generateKeyPairSync('rsa', { modulusLength: 1024 }).publicKey.export({ format: 'jwk' }),
    ],
  ],
])('accepts no JWT under a JWKS with %s', async (_what, keys) => {
  const { reloader, appraiser, served } = await openIssuers();
  served.set('gitlab', jwks(...keys));
  await reloader.poll();
  expect(await outcome(gitlab.showTo(appraiser))).toMatch('EVIDENCE_UNVERIFIABLE');
  expect(warningsOf(reloader.alarms())).toEqual([expect.stringContaining('no usable key')]);
});

test('a JWT without kid is tried with 8 keys at most', async () => {
  const { reloader, appraiser, served } = await openIssuers();
  for (const [others, expected] of [
    [7, /^accepted/],
    [8, /needs a `kid`/],
  ] as const) {
    served.set('gitlab', jwks(...times(others, () => next.jwk), gitlab.jwk));
    await reloader.poll();
    expect(await outcome(gitlab.showTo(appraiser, gitlab.mint({}, { header: { kid: undefined } })))).toMatch(
      expected,
    );
  }
});

test('reloads a JWKS file on change, unless it is world-writable', async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-jwks-'));
  const file = join(directory.path, 'keys');
  writeFileSync(file, gitlab.jwks, { mode: 0o644 });
  await using opened = await openIssuers({ gitlab: { jwks_file: file, jwks_url: undefined } });
  const { signer } = await gitlab.showTo(opened.appraiser);
  writeFileSync(file, next.jwks);
  await expect.poll(() => opened.appraiser.isTrusted(signer), { timeout: 30_000 }).toBe(false);
  chmodSync(file, 0o666);
  writeFileSync(file, gitlab.jwks);
  await opened.reloader.poll();
  expect(opened.appraiser.isTrusted(signer)).toBe(false);
  expect(warningsOf(opened.reloader.alarms()).join()).toMatch('can be changed by others');
});

test('a configuration reload invalidates already verified JWTs only if their issuer was changed or removed', async () => {
  const { reloader, appraiser, fetched, clock } = await openIssuers();
  const found = await Promise.all([github, gitlab, spire].map((issuer) => issuer.showTo(appraiser)));
  const trusted = (by = appraiser) => found.map(({ signer }) => by.isTrusted(signer));
  const prepared = await reloader.prepare(configWith({ gitlab: { require: { project_id: ['21'] } } }));
  expect(trusted()).toEqual([true, true, true]);
  // As after an upgrade.
  expect(trusted((await openIssuers()).appraiser)).toEqual([true, true, true]);
  const underWay = outcome(gitlab.showTo(appraiser));
  prepared.commit();
  expect(trusted()).toEqual([true, false, true]);
  expect(await underWay).toMatch('UNTRUSTED: the claim `project_id`');
  await (await reloader.prepare(configWith({}, { issuers: [], jwt_svid: false }))).commit();
  clock.advance(600_000);
  expect([trusted(), fetched]).toEqual([[false, false, false], []]);
});

test('an unreachable JWKS fails only the reload that adds it, and never startup', async () => {
  const away = { jwks_url: 'https://away/' };
  const { reloader } = await openIssuers({ gitlab: away });
  await (await reloader.prepare(configWith({ gitlab: away }))).commit();
  expect(warningsOf(reloader.alarms())).toEqual([
    expect.stringContaining('attestation.issuers[gitlab]: its JWTs are refused: ECONNREFUSED;'),
  ]);
  await expect(reloader.prepare(configWith({ github: { jwks_url: 'https://typo/' } }))).rejects.toThrow(
    'issuers[github]: ECONNREFUSED',
  );
});

test('cached JWKS keys handed over during an upgrade still expire at their original time', async () => {
  const { reloader, served, clock } = await openIssuers();
  served.clear();
  clock.jump(86_399_999);
  const [source, held] = Object.entries(reloader.held)[0]!;
  const load = () => Promise.reject(new Error('away'));
  const cache = new JwksCache(
    { source: JSON.parse(source), load, timers: clock, changed: () => undefined },
    held,
  );
  await cache.refresh();
  expect(cache.keys).toHaveLength(1);
  clock.advance(1);
  expect(cache.keys).toEqual([]);
});

test("an issuer's alarms end once its JWK Set is back", async () => {
  const { reloader, served } = await openIssuers();
  const alarms = () => reloader.poll().then(() => reloader.alarms());
  const repair = () => served.set('gitlab', gitlab.jwks);
  served.delete('gitlab');
  await expectRemedy('jwks-stale', alarms, repair);
  served.set('gitlab', jwks());
  await expectRemedy('jwks-unusable', alarms, repair);
});
