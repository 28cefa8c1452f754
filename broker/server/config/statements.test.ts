import { expect, test } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { parseConfig } from './config.ts';
import { authenticationSettings, checkGovernedSettings } from './governed-settings.ts';

const KEYS = { name: 'build', predicate_type: 'urn:build', public_keys: 'keys.pem' };
const sigstore = { trusted_root: 'root.json', issuer: 'i', identity: 'w@refs/tags/*', repository_id: '74' };
const keyless = (more) => ({ ...KEYS, public_keys: undefined, sigstore: { ...sigstore, ...more } });
const parse = (...statements) =>
  parseConfig(
    Buffer.from(`${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]
attestation: ${JSON.stringify({ statements })}`),
    { file: '/nowhere/lastmile.yaml' },
  );

test.each([
  [/exactly one of/, { ...KEYS, sigstore }],
  [/name of another/, KEYS, KEYS],
  [/JSON Pointer/, { ...KEYS, record: { by: 'builder.id' } }],
  [/built-in claim/, { ...keyless({}), record: { source_ref: '/ref' } }],
  [/repository_id/, keyless({ repository_id: undefined })],
  [/not a pattern/, keyless({ identity: 'https://github.com/.*' })],
])('rejects an invalid `attestation.statements` source with an error matching %s', (message, ...sources) => {
  expect(() => parse(...sources)).toThrow(message);
});

test('under policy governance, a reload can remove an `attestation.statements` source but not add or change one', () => {
  const reasons = (from, to) => checkGovernedSettings(authenticationSettings(from), to).join();
  expect(reasons(parse(), parse(KEYS))).toContain('attestation.statements[build]');
  expect(reasons(parse(KEYS), parse(keyless({})))).toContain('attestation.statements[build]');
  expect(reasons(parse(KEYS), parse())).toBe('');
});

test.each([
  { issuers: [{ name: 'build', type: 'oidc', issuer: 'https://ci.example' }] },
  { hardware: [{ name: 'build', type: 'nitro' }] },
])('a statement source cannot take the name, and so the claims, of %j', (others) => {
  const text = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]
attestation: ${JSON.stringify({ audience: 'https://a.example', statements: [KEYS], ...others })}`;
  expect(() => parseConfig(Buffer.from(text), { file: '/nowhere/lastmile.yaml' })).toThrow(
    'is the name of another',
  );
});

test('a statement cannot record its own `sub`, or more than 16 claims', () => {
  expect(() => parse({ ...KEYS, record: { sub: '/a' } })).toThrow('built-in claim');
  const record = Object.fromEntries(Array.from({ length: 17 }, (_, i) => [`c${i}`, '/a']));
  expect(() => parse({ ...KEYS, record })).toThrow('at most 16 claims');
});
