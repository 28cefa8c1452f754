import { expect, it } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { stringSettingsOf } from '../../common/config/paths.ts';
import { parseConfig } from './config.ts';
import { configSchema } from './schema.ts';
import { compareSettings, type SecuritySettings } from './security-drift.ts';
import { securitySettings } from './security-settings.ts';
import { settingAt } from './setting-tree.ts';

const BASE = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`;
const settingsOf = (text: string, digestOf: () => string | undefined = () => 'aa') =>
  securitySettings(parseConfig(Buffer.from(text), { file: '/nowhere/lastmile.yaml' }), digestOf);
const lines = (before: SecuritySettings, after: SecuritySettings) =>
  compareSettings(before, after).map(({ key, direction, detail }) => `${key} ${direction}: ${detail}`);
const drift = (before: string, after: string) => lines(settingsOf(before), settingsOf(after));

it('reports no secret from a URL, a command line or an environment variable', () => {
  const text = `${BASE.replace('file: pin }', 'command: [/bin/echo, s3cret] }, environment: { X: s3cret, Y: /s3cret }')}
courier:
  destinations:
    - { name: w, webhook: { url: "https://chat.example/s3cret?t=s3cret", secret: { file: s } } }
    - { name: h, hook: [/bin/notify, s3cret] }`;
  expect(JSON.stringify(settingsOf(text))).not.toContain('s3cret');
  // Not even the digest of a PIN is reported.
  expect(settingsOf(text.replace(/(echo,|X:) s3cret/g, '$1 other'))).toEqual(settingsOf(text));
});

it('reports only the host of every URL in the schema', () => {
  const urls = [...stringSettingsOf(configSchema)].filter(({ path }) => /(url|proxy|issuer)$/.test(path));
  expect(urls.length).toBeGreaterThan(5);
  for (const { path } of urls) {
    const rule = settingAt(path)?.security;
    const report = rule && 'report' in rule ? rule.report : undefined;
    expect(report?.('https://u:p@host/p?q#f' as never), path).toMatch(/^https:\/\/host [0-9a-f]{32}$/);
  }
});

it('compares every trust file in the schema by content', () => {
  const kinds = /^(trust-bundle|roots|jwks|ek-list|public-keys|sigstore-root|witness-policy)$/;
  // The broker presents the files under `broker`, and trusts none of them.
  for (const { path, kind = '' } of stringSettingsOf(configSchema))
    if (kinds.test(kind) && !path.startsWith('broker.'))
      expect(settingAt(path)?.security, path).toMatchObject({ isTrustFile: true });
  expect(drift(BASE, BASE.replace('bundle.pem', 'moved.pem'))).toEqual([]);
  const other = settingsOf(BASE, () => 'bb');
  expect(lines(settingsOf(BASE), other)).toEqual(['trust_bundle changed: sha256:aa -> sha256:bb']);
});

it('never takes an unreadable trust file for unchanged', () => {
  const unread = settingsOf(BASE, () => undefined);
  expect(compareSettings(unread, unread)).toMatchObject([{ direction: 'unknown' }]);
  expect(compareSettings(settingsOf(BASE), unread)).toMatchObject([{ direction: 'unknown' }]);
});

it('sees no drift in a new certificate, PIN or port, or in a default that is written out', () => {
  const renewed = BASE.replaceAll('broker.', 'next.').replace('file: pin', 'credential: next');
  const more =
    'listen: { control: "127.0.0.1:9" }\nisolation: { mode: auto }\nreconciliation: { interval: 300s }';
  expect(drift(BASE, renewed + more)).toEqual([]);
});

it('accepts a setting that only one release has, but only at its default', () => {
  const key = 'attestation.credential_lifetime';
  const { [key]: _, ...older } = settingsOf(BASE);
  expect(lines(older, settingsOf(BASE))).toEqual([]);
  expect(lines(settingsOf(BASE), older)).toEqual([]);
  expect(lines(older, settingsOf(`${BASE}attestation: { credential_lifetime: 1h }`))).toHaveLength(1);
  expect(lines({ [key]: 'default 1' }, { [key]: 'default 2' })).toEqual([`${key} weaker: 1 -> 2`]);
  expect(lines({ future: '1' }, { future: '0' })).toEqual(['future changed: 1 -> 0']);
});

it('counts a replaced administrator as weaker', () => {
  expect(drift(BASE, BASE.replace('alice', 'bob'))).toEqual([
    'administrators weaker: +spiffe://example.org/operator/bob -spiffe://example.org/operator/alice',
  ]);
});

it('lists a new hardware source once, and notices a new order', () => {
  const sources = (...names: string[]) =>
    `${BASE}attestation: { hardware: [${names.map((name) => `{ name: ${name}, type: tpm, roots: r }`)}] }`;
  expect(drift(sources('a'), sources('a', 'b'))).toEqual(['attestation.hardware[b] weaker: added']);
  expect(drift(sources('a', 'b'), sources('b', 'a'))).toEqual(['attestation.hardware changed: reordered']);
});
