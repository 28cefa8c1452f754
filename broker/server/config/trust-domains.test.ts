import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { bundleJson, x509Key } from '../../../test/fakes/identity/bundles.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { createTestPki } from '../../../test/fakes/pki.ts';
import { findDevelopmentRoot } from '../../common/config/file-checks.ts';
import { parseConfig } from './config.ts';

const tokens = [{ name: 'a', module: '/m.so', label: 'a', pin: { file: 'pin' } }];
const read = (keys: object) =>
  parseConfig(Buffer.from(JSON.stringify({ ...parse(SMALLEST_CONFIG), tokens, ...keys })), {
    file: '/l.yaml',
  });
const at = (endpoint: object, name = 'partner.org') => ({
  trust_domains: [{ name, endpoint: { url: 'https://partner.org/b', profile: 'https_web', ...endpoint } }],
});
const bySvid = (id?: string) => at({ profile: 'https_spiffe', spiffe_id: id });

test("lists the broker's own trust domain first, whether its bundle comes from a file, an endpoint or the Workload API", () => {
  expect(read(at({})).trustDomains.map(({ name }) => name)).toEqual(['example.org', 'partner.org']);
  expect(read({ ...at({}, 'example.org'), trust_bundle: undefined }).trustDomains).toMatchObject([
    { name: 'example.org', endpoint: { url: 'https://partner.org/b' } },
  ]);
  expect(read({ trust_bundle: undefined, broker: undefined, workload_api: {} }).trustDomains).toEqual([
    { name: 'example.org' },
  ]);
});

test.each<[object, string]>([
  [{ trust_bundle: undefined }, 'has no bundle'],
  [{ broker: undefined }, 'needs both'],
  [{ broker: { key: 'k' }, workload_api: {} }, 'needs both'],
  [{ workload_api: {} }, 'supplies nothing'],
  [{ broker: {}, workload_api: { spiffe_id: 'spiffe://other.org/b' } }, 'must be in example.org'],
  [{ broker: {}, workload_api: { socket: '/run/agent.sock' } }, 'unix:///path'],
  [at({}, 'example.org'), 'never merged'],
  [{ trust_domains: Array(2).fill({ name: 'a', bundle_file: 'a' }) }, 'never merged'],
  [{ trust_domains: [{ name: 'a' }] }, 'needs `bundle_file`, `endpoint` or'],
  [at({ url: 'http://partner.org/b' }), 'must be an https URL'],
  [at({ url: 'https://u:p@partner.org/b' }), 'must be an https URL'],
  [at({ profile: undefined }), 'profile'],
  [at({ spiffe_id: 'spiffe://partner.org/s' }), 'takes no `spiffe_id`'],
  [bySvid(), 'needs `spiffe_id`'],
  [bySvid('spiffe://partner.org/s'), 'the first fetch needs `bundle_file`'],
  [bySvid('spiffe://third.org/s'), 'add that to `trust_domains`'],
])('rejects the trust settings %j with the error: %s', (keys, why) => expect(() => read(keys)).toThrow(why));

test("rejects a configuration that fetches the broker's own trust bundle from a server in another trust domain", () => {
  const own = at({ profile: 'https_spiffe', spiffe_id: 'spiffe://partner.org/s' }, 'example.org');
  const trust_domains = [...own.trust_domains, { name: 'partner.org', bundle_file: 'p' }];
  expect(() => read({ trust_bundle: undefined, trust_domains })).toThrow('the server must be in example.org');
});

test('detects a development root CA in a trust bundle in SPIFFE JSON format', async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-bundle-'));
  const file = join(directory.path, 'bundle.json');
  const finding = async (subject: string) => {
    writeFileSync(file, bundleJson([x509Key(await createTestPki({ trustDomain: 'example.org', subject }))]));
    return findDevelopmentRoot(file);
  };
  expect(await finding('CN=root')).toBeUndefined();
  expect(await finding('CN=development CA')).toContain('development root');
});
