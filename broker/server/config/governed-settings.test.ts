import { expect, it } from 'vitest';
import { parse } from 'yaml';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { parseConfig } from './config.ts';
import { authenticationSettings, governedSettings } from './governed-settings.ts';

const ISSUER = {
  name: 'ci',
  type: 'oidc',
  issuer: 'https://ci.example',
  jwks_file: 'ci.jwks',
  spiffe_id: 'spiffe://example.org/ci/{sub}',
};
const ATTESTATION = { audience: 'https://lastmile.example.org', issuers: [ISSUER] };
const PARTNER = { name: 'partner.example', bundle_file: 'partner.pem' };
const BASE = {
  ...parse(SMALLEST_CONFIG),
  tokens: [{ name: 'a', module: '/m.so', label: 'a', pin: { file: 'pin' } }],
  trust_domains: [PARTNER],
  attestation: ATTESTATION,
};
const config = (change = {}) =>
  parseConfig(Buffer.from(JSON.stringify({ ...BASE, ...change })), { file: '/nowhere/lastmile.yaml' });
const attesting = (change) => ({ attestation: { ...ATTESTATION, ...change } });
const reasons = (change, isGoverned = true) =>
  governedSettings(config, () => isGoverned).objections(config(change));

it.each([
  [
    'attestation.issuers[new]',
    attesting({ issuers: [ISSUER, { ...ISSUER, name: 'new', issuer: 'https://new.example' }] }),
  ],
  ['attestation.issuers[ci]', attesting({ issuers: [{ ...ISSUER, jwks_file: 'other.jwks' }] })],
  ['attestation.issuers[ci]', attesting({ issuers: [{ ...ISSUER, max_lifetime: '2d' }] })],
  ['attestation.audience', attesting({ audience: 'https://other.example' })],
  ['attestation.self_signed', attesting({ self_signed: true })],
  ['attestation.jwt_svid', attesting({ jwt_svid: true })],
  ['bundle of example.org', { trust_bundle: 'other.pem' }],
  ['bundle of new.example', { trust_domains: [PARTNER, { ...PARTNER, name: 'new.example' }] }],
  [
    'bundle of partner.example',
    { trust_domains: [{ ...PARTNER, endpoint: { url: 'https://p.example', profile: 'https_web' } }] },
  ],
  ['bundle of example.org', { trust_bundle: undefined, workload_api: {} }],
])(
  'a reload may change the authentication setting %s without policy governance, but is refused with it (case %#)',
  async (key, change) => {
    expect(await reasons(change)).toEqual([expect.stringContaining(`${key} decides who can authenticate`)]);
    expect(await reasons(change, false)).toEqual([]);
  },
);

it.each([
  ['removing an issuer', attesting({ issuers: [] })],
  ['removing attestation', { attestation: undefined }],
  ['removing a trust domain', { trust_domains: [] }],
  ['reordering keys', attesting({ issuers: [{ type: 'oidc', ...ISSUER }] })],
  ['changing a limit', { limits: { max_deadline: '10s' } }],
])('with policy governance enabled, a configuration reload still allows %s', async (_, change) => {
  expect(await reasons(change)).toEqual([]);
});

it('refuses a trust bundle change if policy governance is enabled while the reload is being prepared', async () => {
  let isGoverned = false;
  const prepared = await governedSettings(config, () => isGoverned).prepare(
    config({ trust_bundle: 'b.pem' }),
    config(),
  );
  prepared.check();
  isGoverned = true;
  expect(() => prepared.check()).toThrow('governance');
});

it('passes the settings to an upgrade in the form that the previous release compares', () => {
  const written = {
    ...attesting({ self_signed: true, jwt_svid: false }),
    people_ca: { file: 'people.pem', prefix: 'spiffe://example.org/sso' },
  };
  expect(authenticationSettings(config(written))).toEqual({
    'the source of the trust bundle of example.org': '["/nowhere/bundle.pem","","","",""]',
    'the source of the trust bundle of partner.example': '["/nowhere/partner.pem","","","",""]',
    people_ca: '{"file":"/nowhere/people.pem","prefix":"spiffe://example.org/sso"}',
    'attestation.audience': '"https://lastmile.example.org"',
    'attestation.self_signed': 'true',
    'attestation.issuers[ci]': JSON.stringify(ISSUER, Object.keys(ISSUER).sort()),
  });
});
